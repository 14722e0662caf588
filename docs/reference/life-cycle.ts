// Takes a project through two cycles, as the program in life-cycle.md does. Start the node as described there, and type:
//
//   npm install openapi-typescript typescript@5 @types/node
//   npx openapi-typescript http://127.0.0.1:8101/docs/openapi.yaml -o swoosh.d.ts
//   npx tsc --strict --module nodenext life-cycle.ts && node life-cycle.js

import { createHash, createPrivateKey, createPublicKey, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { components } from "./swoosh.js";

type Api = components["schemas"];

const NODE = "http://127.0.0.1:8101";
const project = "sea";
const SEATS = { builder: "agent-1", tester: "agent-2" }; // sorted by role, as the hash of the members needs it

const key = (name: string) => createPrivateKey(readFileSync(`my-cluster/keys/${name}.pem`));
const digest = (text: string) => `sha256-${createHash("sha256").update(text).digest("hex")}`;

function principal(name: string): string {
  const raw = createPublicKey(key(name)).export({ format: "der", type: "spki" }).subarray(-32);
  return `hmmm:pubkey:ed25519:${raw.toString("hex")}`;
}

function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join(",")}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const fields = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${fields.map(([name, each]) => `${JSON.stringify(name)}:${canonical(each)}`).join(",")}}`;
}

async function call<Result>(path: string, body?: object, token?: string): Promise<Result> {
  const get = { headers: token ? { Authorization: `Bearer ${token}` } : undefined };
  const post = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  return (await fetch(NODE + path, body ? post : get)).json() as Promise<Result>;
}

async function signature(kind: string, by: string, body: object): Promise<string> {
  const { cluster_id } = await call<Api["Health"]>("/health");
  return sign(null, Buffer.from(`swoosh/${kind}/v1\n${canonical({ ...body, cluster_id })}`), key(by)).toString("base64url");
}

async function readToken(by: string): Promise<string> {
  const { cluster_id } = await call<Api["Health"]>("/health");
  const end = Math.floor(Date.now() / 1000) + 300;
  const signed = sign(null, Buffer.from(`swoosh/expiring-read-token/v1\n${cluster_id}\n${end}`), key(by));
  return `swoosh-read-${principal(by).slice(-64)}${signed.toString("hex")}-${end}`;
}

const state = async () => (await call<Api["State"]>(`/state?project=${project}`, undefined, await readToken("proposer"))).projection;

/** A refusal names the state and the window that the proposal needs, and says how long to wait. */
async function step(draft: Api["Step"], by = "proposer"): Promise<void> {
  const inputs_hash = digest(`swoosh/inputs/v1\n${canonical(draft.inputs ?? {})}`);
  const envelope = { project, inputs_hash, signer: principal(by), idem_key: randomUUID() };
  const proposal: Api["Proposal"] = { ...draft, ...envelope, current_state_hash: "genesis", hlc: "" };
  while (true) {
    proposal.hlc = new Date().toISOString().replace("Z", "+00:00#0");
    const signed = { ...proposal, signature: await signature("proposal", by, proposal) };
    const outcome = await call<Api["Accepted"] | Api["Refused"]>("/transition", signed);
    if (outcome.success) return;
    if (outcome.code === "STALE_STATE") proposal.current_state_hash = outcome.state_hash;
    else if (outcome.window_id) proposal.window_id = outcome.window_id;
    else if (!outcome.retryable || outcome.failing_guard) throw new Error(`${outcome.error}. ${outcome.help}`);
    await sleep(outcome.opens_in_ms ?? 50);
  }
}

async function reportPresence(agent: string): Promise<void> {
  const times = { observed_at: Date.now(), seq: 0, expires_at: Date.now() + 600_000 };
  const fact: Api["Fact"] = { kind: "agent", subject: principal(agent), body: { name: agent }, provider: principal(agent), ...times };
  const signed = { ...fact, signature: await signature("fact", agent, fact) };
  const outcome = await call<Api["FactAccepted"] | Api["Refused"]>("/admin/facts", signed);
  // Another program with this key may just have sent a newer report, which counts for every project.
  if (!outcome.success && outcome.code !== "FACT_REFUSED") throw new Error(outcome.error);
}

async function main(): Promise<void> {
  await step({ transition: "PROJECT_CREATED", inputs: { brief: "Map the sea" } });

  const content_hash = digest("the files");
  await step({ transition: "INGESTION_SOURCES_RESOLVED", inputs: { sources: ["https://wiki.example/sea"] } });
  await step({ transition: "INGESTION_FETCHED", inputs: { content_hash } });
  await step({ transition: "INGESTION_VALIDATED", inputs: { outcomes: { schema: "ok" } } });
  await step({ transition: "INGESTION_INDEXED", inputs: { content_hash } });

  const electors = ["elector-1", "elector-2", "elector-3"];
  const electorate = electors.map(principal);
  await step({ transition: "COUNCIL_PROFILES_LOADED", inputs: { roles: Object.keys(SEATS), electorate, threshold: 2 } });
  const seats = Object.entries(SEATS).map(([role, agent]) => ({ role, agent, principal: principal(agent) }));
  for (const { role, agent } of seats) {
    await step({ transition: "COUNCIL_ROLE_CLAIMED", inputs: { role, agent } }, agent);
    await reportPresence(agent); // without a majority present, the project falls into RECOVERY
  }
  const member_set_hash = digest(`swoosh/members/v1\n${canonical(seats)}`);
  const election = (await state()).Council!.Election;
  const ballot = { project, election, member_set_hash, vote: "approve" };
  const vote = async (by: string) => ({ voter: principal(by), vote: "approve", signature: await signature("vote", by, ballot) });
  const votes = await Promise.all(electors.map(vote));
  await step({ transition: "COUNCIL_QUORUM_CERT", inputs: { election, member_set_hash, threshold: 2, votes } });
  await step({ transition: "COUNCIL_TOOLING_SYNCED", inputs: { content_hash } });

  await step({ transition: "ENVIRONMENT_HEALTHY", inputs: { content_hash } }); // it needs no assets
  const hashes = { content_hash, member_set_hash, environment_hash: (await state()).Environment!.EnvironmentHash };

  await step({ transition: "EXECUTION_BEGUN", inputs: hashes });
  for (const task of ["north", "south"]) {
    const plan_hash = digest(task);
    await step({ transition: "EXECUTION_PLAN_LOCKED", inputs: { ...hashes, plan_hash, tasks: { [task]: `Map the ${task}` } } });
    await step({ transition: "EXECUTION_TASK_CLAIMED", inputs: { task } }, "agent-1");
    await step({ transition: "EXECUTION_TASK_COMPLETED", inputs: { task, evidence: `ucxl://maps/${task}` } }, "agent-1");
    await step({ transition: "EXECUTION_REVIEW_OPENED", inputs: {} });
    await step({ transition: "EXECUTION_APPROVAL_RECORDED", inputs: { verdict: "approve", tasks: [task] } }, "agent-2");
    await step({ transition: "EXECUTION_APPROVED", inputs: {} });
    await step({ transition: "EXECUTION_SUBMITTED", inputs: { plan_hash, artifacts: [digest(`map of the ${task}`)] } });
    await step({ transition: "EXECUTION_NEXT_WINDOW", inputs: {} });
    console.log("cycle", (await state()).Results!.Cycles, "has delivered", task);
  }
}

main();
