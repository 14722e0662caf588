-- Copies requests for mirror.cfg. The original request continues at once. A background task sends the copy, with the
-- body and its content type, but without tokens or other headers.

local MOST = 1000 -- copies in flight; further ones are dropped, and SWOOSH then reports changes without a request
local COPIES = "http://" .. os.getenv("SWOOSH_COPIES") .. "/shadow/mirror"
local sending = 0

core.register_action("copy", { "http-req" }, function(request)
    if sending == MOST then
        return
    end
    sending = sending + 1
    local path, media, body = request.sf:url(), request.sf:req_hdr("content-type"), request.sf:req_body()
    core.register_task(function()
        core.msleep(20) -- lets the client get its response first, so that the copy does not slow it down
        local client = core.httpclient()
        local copy = { url = COPIES .. path, headers = { ["content-type"] = { media } }, body = body }
        pcall(client.post, client, copy)
        sending = sending - 1
    end)
end)
