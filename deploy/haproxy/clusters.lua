-- Gives clusters.cfg the value of the header X-Swoosh-Projects for a cluster: every prefix in clusters.map, after a + if
-- it belongs to that cluster, and after a - if it does not.

local BYTES_MAX = 3000 -- a longer header would slow down the nodes

local prefixes, cluster_of, bytes = {}, {}, 0

local function add(prefix, cluster)
    if prefix and not cluster_of[prefix] then
        table.insert(prefixes, prefix)
        cluster_of[prefix] = cluster
        bytes = bytes + #prefix + 2
    end
end

for line in io.lines("clusters.map") do
    add(line:match("^%s*(/%S*)%s+(%S+)"))
end
add("/", "first")

local headers = {} -- by cluster
if bytes > BYTES_MAX then
    core.Warning("clusters.map is too long to send to the nodes, so a project can be created only at its own endpoint")
else
    for _, cluster in pairs(cluster_of) do
        local rules = {}
        for _, prefix in ipairs(prefixes) do
            table.insert(rules, (cluster_of[prefix] == cluster and "+" or "-") .. prefix)
        end
        headers[cluster] = table.concat(rules, " ")
    end
end

core.register_converters("projects_of", function(cluster)
    return headers[cluster] or ""
end)
