# The hashes, commits and signatures have the right form, but are made up.
values:
  chart: &chart "sha256-3f9a1c7eb2d04e8671c5a9f3e80b6d245a47f1c9c63e902b09d8b75aa41f2e6d"
  next_chart: &next_chart "sha256-b2d04e86e80b6d24c63e902ba41f2e6d3f9a1c7e71c5a9f35a47f1c909d8b75a"
  content: &content "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d"
  members: &members "sha256-e80b6d243f9a1c7ea41f2e6d5a47f1c9b2d04e8609d8b75ac63e902b71c5a9f3"
  environment: &environment "sha256-5a47f1c9b2d04e8609d8b75ae80b6d243f9a1c7ec63e902b71c5a9f3a41f2e6d"
  plan: &plan "sha256-c63e902be80b6d24b2d04e86a41f2e6d09d8b75a5a47f1c971c5a9f33f9a1c7e"
  artifact: &artifact "sha256-09d8b75ac63e902b5a47f1c9e80b6d2471c5a9f3b2d04e863f9a1c7ea41f2e6d"
  receipt: &receipt "sha256-a41f2e6d71c5a9f33f9a1c7e09d8b75a5a47f1c9e80b6d24b2d04e86c63e902b"
  revert_receipt: &revert_receipt "sha256-6e21d8b009d8b75a71c5a9f3a41f2e6db2d04e865a47f1c93f9a1c7ee80b6d24"
  output: &output "sha256-94ac03f75a47f1c9a41f2e6d3f9a1c7ec63e902be80b6d2409d8b75ab2d04e86"
  secret: &secret "sha256-d7503be13f9a1c7e09d8b75ac63e902b71c5a9f3a41f2e6db2d04e865a47f1c9"
  record: &record "sha256-28f6c41da41f2e6de80b6d24b2d04e8609d8b75a3f9a1c7e5a47f1c971c5a9f3"
  decision: &decision "sha256-8b19e5a271c5a9f35a47f1c909d8b75aa41f2e6dc63e902be80b6d243f9a1c7e"
  state: &state "sha256-f04d7a38b2d04e863f9a1c7e5a47f1c971c5a9f309d8b75aa41f2e6dc63e902b"
  ledger: &ledger "sha256-1ce8926fe80b6d24c63e902b71c5a9f33f9a1c7eb2d04e86a41f2e6d09d8b75a"
  base: &base "4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b"
  commit: &commit "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24"
  merge: &merge "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3"
  tree: &tree "62f1c8deb2d04e86c63e902ba41f2e6d5a47f1c9"
  user_commit: &user_commit "ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86"
  rebuilt: &rebuilt "17db52c0c63e902b71c5a9f3b2d04e863f9a1c7e"
  source: &source "git+https://git.example.com/maps/atlas.git@4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b"
  next_source: &next_source "git+https://git.example.com/maps/atlas.git@ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86"
  evidence: &evidence "ucxl://ada:developer@atlas:parser/*^/result.md"
  node_1: &node_1 "hmmm:pubkey:ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
  node_2: &node_2 "hmmm:pubkey:ed25519:3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c"
  node_3: &node_3 "hmmm:pubkey:ed25519:fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025"
  node_4: &node_4 "hmmm:pubkey:ed25519:278117fc144c72340f67d0f2316e8386ceffbf2b2428c9c51fef7c597f1d426e"
  ada: &ada "hmmm:pubkey:ed25519:ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf"
  invitation: &invitation "hmmm:pubkey:ed25519:dfc9425e4f968f7f0c29f0259cf5f9aed6851c2bb4ad8bfb860cfee0ab248292"
  grace: &grace "hmmm:pubkey:ed25519:0f1d1274943b91415889152e893d80e93275a1fc0b65fd71b4b0dda10ad7d772"
  bo: &bo "hmmm:pubkey:ed25519:03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8"
  vote_1: &vote_1 "Qm7xT2vLp9RkZc4HwN8dn4WqB_7yCe2MhP9tLz6AYb3JfE6sKa1uVg5XoD0ir8GjS-1lFx5OmI3cUw0Ek2ZaBg"
  vote_2: &vote_2 "Yb3JfE6sKa1uVg5XoD0it5HcR-9wAk3NeQ7zMy1BQm7xT2vLp9RkZc4HwN8dp6DvG_2jLo8TsF4nWx0Cq7XuDQ"
PROJECT_CREATED: {brief: "Draw maps from GeoJSON files.", repository: "https://git.example.com/maps/atlas.git", planned_roles: [architect, developer]}
PROJECT_CLOSED: {reason: "The atlas is published."}
BOOT_CONFIGURED: {chart_hash: *chart}
BOOT_LICENSE_GRANTED: {}
BOOT_LICENSE_FAILED: {reason: "The license was denied."}
LICENSE_RENEWED: {}
LICENSE_GRACE: {}
LICENSE_EXPIRED: {}
INGESTION_SOURCES_RESOLVED: {sources: [*source]}
INGESTION_FETCHED: {content_hash: *content}
INGESTION_VALIDATED: {outcomes: {scan: ok}}
INGESTION_REJECTED: {rationale: "The content has a private key.", findings: [{rule: private-key, severity: critical, location: tests/server.pem, value_hash: *secret}]}
INGESTION_INDEXED: {content_hash: *content}
INGESTION_FAILED: {reason: "The repository cannot be reached."}
INGESTION_REINDEX_REQUESTED: {reason: "The branch main has new commits.", sources: [*next_source]}
INGESTION_INDEX_ROLLED_BACK: {reason: "The new version lacks the map data."}
COUNCIL_PROFILES_LOADED: {roles: [architect, developer], electorate: [*node_1, *node_2, *node_3], threshold: 2}
COUNCIL_ROLE_CLAIMED: {role: developer, agent: ada}
COUNCIL_ROLE_RELEASED: {role: developer}
COUNCIL_QUORUM_CERT: {election: 1, member_set_hash: *members, threshold: 2, votes: [{voter: *node_1, vote: approve, signature: *vote_1}, {voter: *node_2, vote: approve, signature: *vote_2}]}
COUNCIL_TOOLING_SYNCED: {content_hash: *content, pins: {search: ">=1.4,<2"}}
COUNCIL_MEMBER_EJECTED: {role: developer, reason: "The agent no longer responds."}
COUNCIL_REELECTION_CALLED: {reason: "The agents have moved to new machines."}
COUNCIL_BOARD_SET: {on_board: true, brief_owner: architect, work_ms: 1800000, review_ms: 900000}
COUNCIL_SEAT_CLAIMED: {role: developer, agent: bo}
ENVIRONMENT_CAPACITY_ALLOCATED: {assets: [{name: vm-1, kind: vm, units: 2}]}
ENVIRONMENT_EFFECT_REQUESTED: {asset: vm-1, effect: atlas-create-vm-1}
ENVIRONMENT_EFFECT_CONFIRMED: {asset: vm-1, effect: atlas-create-vm-1, receipt: *receipt}
ENVIRONMENT_EFFECT_REVERT_REQUESTED: {asset: vm-1, effect: atlas-remove-vm-1}
ENVIRONMENT_EFFECT_REVERTED: {asset: vm-1, effect: atlas-remove-vm-1, receipt: *revert_receipt}
ENVIRONMENT_PROVISIONED: {environment_hash: *environment}
ENVIRONMENT_HEALTHY: {content_hash: *content}
ENVIRONMENT_TRIAL_RECORDED: {passed: true, setup: "uv sync", output: "Installed 12 packages"}
ENVIRONMENT_DEGRADED: {reason: "The disk of vm-1 is full."}
ENVIRONMENT_DEPROVISIONED: {reason: "The project needs a larger machine."}
EXECUTION_BEGUN: {content_hash: *content, member_set_hash: *members, environment_hash: *environment}
EXECUTION_PLAN_LOCKED: {content_hash: *content, member_set_hash: *members, environment_hash: *environment, plan_hash: *plan, tasks: {parser: "Write the GeoJSON parser"}, plan_ms: 3600000, claim_ms: 600000}
EXECUTION_PLAN_CHANGED: {reason: "The council has a new member."}
EXECUTION_TASK_CLAIMED: {task: parser}
EXECUTION_TASK_COMPLETED: {task: parser, evidence: *evidence, result: "The parser reads points and polygons."}
EXECUTION_TASK_COMPLETED_LATE: {task: parser, evidence: *evidence, result: "The parser reads points and polygons."}
EXECUTION_TASK_RELEASED: {task: parser}
EXECUTION_REVIEW_OPENED: {}
EXECUTION_APPROVAL_RECORDED: {verdict: approve, tasks: [parser]}
EXECUTION_REVIEW_REJECTED: {}
EXECUTION_APPROVED: {}
EXECUTION_SUBMITTED: {plan_hash: *plan, artifacts: [*artifact]}
EXECUTION_SUBMISSION_RECEIVED: {artifacts: [*artifact], evidence: *evidence, result: "The parser reads points and polygons."}
EXECUTION_SUBMISSION_FORWARDED: {}
EXECUTION_NEXT_WINDOW: {}
CYCLE_PLAN_LOCKED: {content_hash: *content, member_set_hash: *members, environment_hash: *environment, cycle: 1, tasks: [parser]}
CYCLE_REVIEW_OPENED: {}
CYCLE_WORK_ACCEPTED: {submissions: [{task: parser, commit: *commit}]}
CYCLE_SUBMITTED: {}
CYCLE_ENDED: {}
CYCLE_INTERRUPTED: {}
RESULTS_REMOVED: {tasks: [parser], archived: true}
TASKS_ADDED: {tasks: [{id: parser, title: "Write the GeoJSON parser", text: "Read points and polygons."}, {id: renderer, title: "Draw the map", after: [parser]}]}
TASK_ISSUE_CHANGED: {task: parser, text: "Read points and lines.", version: {key: "9f86d081884c7d65", revision: 1}}
TASK_EDITED: {task: parser, title: "Write the GeoJSON parser", text: "Read points, lines and polygons."}
TASKS_REVISED: {tasks: [{id: renderer, title: "Draw the map as SVG", priority: 1}]}
TASKS_CONFIGURED: {base: main, target: swoosh/merged, check: "make test", approvals: 1, tries: 3}
TASK_BRANCHES_SET: {base: main, target: swoosh/merged}
TASK_RULES_CHANGED: {setup: "uv sync", protected: [".github/"], follow_ups: 10}
TASK_CLAIMED: {task: parser, agent: ada, lease_ms: 60000}
TASK_RENEWED: {task: parser, lease_ms: 60000, note: "Running the tests", usage: {input_tokens: 12000, output_tokens: 800}}
TASK_SENT_BACK: {task: parser, reason: "The check fails in test_empty_polygon."}
TASK_DONE: {task: parser, commit: *commit, branch: parser, note: "The parser reads points and polygons.", attempt: {number: 1, base: *base}}
TASK_DONE_LATE: {task: parser, evidence: *evidence, note: "The parser reads points and polygons."}
TASK_RETURNED: {task: parser, outcome: question, reason: "Should the parser accept 3D coordinates?", attempt: {number: 1, wrote: false}}
TASK_ATTEMPT_RECORDED: {task: parser, role: review, agent: bo, outcome: submitted, started_ms: 1767614400000, attempt: {number: 1, wrote: false, usage: {input_tokens: 9000, output_tokens: 300}}}
TASK_ANSWERED: {task: parser, answer: "Yes, but ignore the altitude."}
TASK_JUDGED: {task: parser, commit: *commit, verdict: approve, reason: "The tests cover both shapes."}
TASK_HELD: {task: parser, commit: *commit, holds: ["it changes protected paths: migrations/2.sql"]}
TASK_PUSH_ALLOWED: {task: parser, commit: *commit}
TASK_PUSHED: {task: parser, commit: *commit, branch: parser}
TASK_PUSH_FAILED: {task: parser, commit: *commit, reason: "data/world.json exceeds the remote's size limit.", failed: true}
TASK_DELAYED: {task: parser, commit: *commit, reason: "The target branch is checked out.", cause: target_checked_out}
TASK_MERGED: {task: parser, commit: *commit, merged: *merge, check: 1}
TASK_REOPENED: {task: parser, reason: "The work conflicts with the target branch.", commit: *commit, conflict: true, files: [atlas/parser.py]}
TASK_DROPPED: {task: renderer, reason: "A library will draw the map."}
TASK_STOPPED: {task: parser, reason: "The file format is about to change."}
TASK_MESSAGED: {task: parser, text: "Report the line number in each error."}
TASK_REQUEST_MADE: {task: parser, kind: permission, text: "May I add a dependency?", detail: "uv add shapely", choices: [{id: allow, label: Allow, allows: true}, {id: deny, label: Deny}]}
TASK_REQUEST_ANSWERED: {task: parser, attempt: 1, number: 1, answer: allow}
BUDGETS_SET: {task: {tokens: 2000000}, day: {cost_micros: 50000000}}
AGENTS_PAUSED: {now: true}
AGENTS_RESUMED: {}
RUNNERS_ENABLED: {}
LEASES_EXPIRED: {}
RUNNER_REPORTED: {lease_ms: 120000, active: true}
AGENTS_PRESENT: {kind: claude, role: work, lease_ms: 60000, size: 3}
CHECK_STARTED: {purpose: batch, timeout_ms: 600000, tasks: [parser]}
CHECK_FINISHED: {purpose: batch, tree: *tree, outcome: passed, command: "make test", setup: "uv sync", submissions: [{task: parser, commit: *commit}], duration_ms: 42000, output: *output}
TARGET_MOVED: {branch: swoosh/merged, commit: *merge, previous: *base, resets: 0}
TARGET_RESET: {branch: swoosh/merged, commit: *base, discarded: *merge, previous: *merge, reason: "The parser swaps latitude and longitude.", tasks: [parser]}
BASE_FOLLOWED: {branch: main, commit: *user_commit, version: 0}
WORK_LOCATED: {taken: [{task: parser, merge: *merge, commit: *user_commit}], version: 1}
TARGET_REBUILD_REQUESTED: {answers: [{commit: *merge, choice: keep, task: parser}], version: 2}
TARGET_REBUILT: {branch: swoosh/merged, commit: *rebuilt, previous: *merge, resets: 0, base: *user_commit, replaced: [*merge], version: 3}
MERGE_WARNING_RAISED: {code: commits, text: "Your newest commit fails the check, and is left out.", advice: "Fix the tests on main.", commit: *user_commit}
MERGE_WARNING_CLEARED: {code: commits}
REPOSITORY_IDENTIFIED: {id: "7", address: "https://git.example/team/atlas"}
TASK_DELIVERY_SET: {forge: gitea, stacks: true}
TASK_DELIVERED: {task: parser, number: 12, url: "https://git.example.com/maps/atlas/pulls/12", commit: *commit}
TASK_CHANGES_REQUESTED: {task: parser, commit: *commit, by: "gitea:grace", reason: "Handle empty files.", comments: [{file: atlas/parser.py, line: 18, text: "This list may be empty."}], events: {comment-31: 1767614400000}}
TASK_DECLINED: {task: parser, number: 12, reason: "This change is too large.", events: {comment-32: 1767618000000}}
TASK_MERGED_AT_FORGE: {task: parser, number: 12, merged: *merge}
TASK_MERGE_MISSED: {task: parser, number: 12, reason: "The pull request was merged, but main lacks its change."}
TASK_STEERED: {task: parser, action: retry, by: "gitea:grace", reason: "Make it smaller.", events: {comment-33: 1767621600000}, state: STUCK}
BRIEF_ADDED: {task: maps, title: "An atlas", text: "Draw maps from GeoJSON files.", file: BRIEF.md}
BRIEF_REVISED: {task: maps, title: "An atlas", text: "Draw maps from GeoJSON files. Write them as SVG."}
BRIEF_PLANNED: {task: maps, revision: 2, criteria: [{id: draws-svg, text: "A GeoJSON file becomes an SVG map.", quote: "Write them as SVG.", tasks: [svg-export]}], proposal: [{id: svg-export, title: "Write maps as SVG"}]}
BRIEF_VERIFIED: {task: verify-maps, revision: 2, commit: *merge, results: [{id: draws-svg, verdict: met, evidence: "Ran atlas draw world.json, and opened world.svg."}]}
BRIEF_STEERED: {task: brief, verdict: approve, subject: "plan:1", by: "gitea:grace", events: {comment-34: 1767225600000}}
BRIEF_CRITERION_UNMET: {task: brief, criterion: draws, reason: "The map stays empty for polygons."}
TASKS_REMOVED: {tasks: [parser], archived: true}
EXECUTION_QUORUM_LOST: {}
CONTROL_RECOVERED: {}
CONTROL_PAUSED: {reason: "The repository is moving to another server."}
CONTROL_RESUMED: {reason: "The repository has moved."}
POLICY_BREACHED: {rationale: "A request contained a private key.", findings: [{rule: private-key, severity: critical, location: inputs.note, value_hash: *secret, principal: *ada}], policy_version: "7"}
POLICY_FINDINGS_ADDED: {findings: [{rule: private-key, severity: critical, location: tests/client.pem, value_hash: *secret}]}
POLICY_FINDINGS_APPROVED: {task: parser, findings: [{rule: private-key, severity: critical, location: tests/server.pem, value_hash: *secret}]}
POLICY_QUARANTINE_RELEASED: {reason: "Only the tests use this key.", findings: [{rule: private-key, location: tests/server.pem}]}
POLICY_UPDATED: {policy_version: "8", policy: "https://policy.example.com/versions/8", quarantines: [private-key]}
POLICY_BLOCK_CONFIRMED: {reason: "The repository contains production keys."}
RETENTION_SET: {period_ms: 2592000000, archive: true}
RECORDS_REMOVED: {seq: 200, index: 4211, stamp_ms: 1767614400000, hlc: "2026-01-05T12:00:00.000+00:00#0", record_hash: *record, decision: *decision, state_hash: *state, ledger_digest: *ledger, archived: true}
PROJECT_ERASED: {}
IDENTITY_ADDED: {principal: *ada, name: ada, roles: [agent], projects: [atlas]}
IDENTITY_REVOKED: {principal: *ada, reason: "The machine was retired."}
INVITATION_ISSUED: {principal: *invitation, name: grace, roles: [operator, registrar], project: atlas, valid_ms: 86400000}
INVITATION_ACCEPTED: {principal: *grace}
AGENT_REGISTERED: {principal: *bo, name: bo}
ADMIN_AGENT_REGISTERED: {principal: *ada, name: ada, roles: [agent], projects: [atlas]}
FLAG_SET: {name: route.council, value: shadow}
CLOCK_ACCEPTED: {until_ms: 1767621600000}
SETTING_SET: {name: max_skew_ms, value: 1000}
CLUSTER_RETENTION_SET: {period_ms: 7776000000}
TIME_GAPS_ACCEPTED: {gaps: [{start_ms: 1767009600000, end_ms: 1767614400000}]}
BACKUP_FINISHED: {index: 5120}
BACKUP_FAILED: {reason: "The disk is full."}
MEMBER_REJOINED: {node: node-2, incarnation: "8c1f5e7a20d94b36"}
MEMBER_CHANGE_BEGUN: {members: [node-1, node-2, node-4], adding: {node-4: {host: node-4.example.com, port: 7101, principal: *node_4}}}
MEMBER_CHANGE_CANCELLED: {begun_at: 5120}
MEMBER_CHANGE_SEALED: {begun_at: 5120, ready: {node-1: {incarnation: "3a6d90c4f17b2e58", principal: *node_1}, node-2: {incarnation: "8c1f5e7a20d94b36", principal: *node_2}, node-4: {incarnation: "d42b7f09a5c8e163", principal: *node_4}}}
MEMBER_CHANGE_FINISHED: {begun_at: 5120}
CHART_ACTIVATED: {chart_hash: *next_chart, version: "9", supported_by: [node-1, node-2, node-3]}
LEDGER_PRUNED: {project: atlas, before_index: 4000}
ROLLOUT_HALTED: {sign: latency, value: "1450", source: p99_ms}
ROLLOUT_PLANNED: {number: 1, clean_seconds: 604800, events: 1000, period_seconds: 300, stop: {difference: {source: differing_parts, limit: 0}, latency: {source: p99_ms, limit: 1000}}}
