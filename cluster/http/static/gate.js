// What the page shows in place of everything else while it has no valid token.

import { token } from "./api.js";
import { element, find, render } from "./dom.js";
import { signIn } from "./session.js";
import { button, command, field, icon } from "./ui.js";

/** Shows how to get a token. `refusal` is the body of the server's answer, which tells whether it is a node or `swoosh up`. */
export function askForToken(refusal) {
  const body = refusal.code === "PAGE_TOKEN_NEEDED" ? pageToken() : readToken(refusal);
  render(find("#gate"), element("div", { class: "card empty" }, icon("lock"), body));
  find("#gate").hidden = false;
  find("#gate input")?.select();
  find("#gate input")?.focus();
  document.title = "Sign in – SWOOSH";
}

export function closeGate() {
  find("#gate").hidden = true;
  render(find("#gate"));
}

function pageToken() {
  return [
    element("h1", {}, token() ? "This token is not valid" : "This page needs its token"),
    element(
      "p",
      {},
      "The token keeps others from reading your code and steering your agents. To open the page with it, run this in the repository:",
    ),
    command("swoosh open"),
  ];
}

function readToken(refusal) {
  const submit = (event) => {
    event.preventDefault();
    signIn(new FormData(event.currentTarget).get("token"), sessionStorage);
  };
  const input = element("input", { type: "password", name: "token", autocomplete: "off", required: true });
  const endpoint = new URL(".", location.href).href.replace(/\/$/, "");
  const reason = refusal.reasons?.[0] ?? "the node refuses it";
  return [
    element("h1", {}, "Read token"),
    element("p", {}, "This cluster shows each key its own projects. To open the page with your key, run:"),
    command(`swoosh open --endpoint ${endpoint} --key KEY.pem`),
    element("p", {}, "Or paste a token, which stays in this tab. To print your key's token, run:"),
    command(`swoosh identity token --endpoint ${endpoint} --key KEY.pem`),
    element("form", { onsubmit: submit }, field("Token", input), button("Sign in", { type: "submit", kind: "primary" })),
    element("p", { class: "error", role: "alert" }, token() && `This token is not valid: ${reason}.`),
    element("p", {}, "If you have no key, ask an admin of the cluster for an invitation."),
  ];
}
