# The HTTP API of a node. tests/http/test_openapi.py checks that this file lists exactly the routes that are served, and
# the tests in tests/http validate each response against it. `make docs` generates the schemas at its end, and
# cluster/http/openapi.json.
openapi: 3.1.0
info:
  title: SWOOSH
  version: "1"
  license: {name: MIT, identifier: MIT}
  description: |
    SWOOSH is a replicated state machine that records where each AI-agent project stands, and decides what may happen
    next. You can send any request to any node. docs/concepts.md explains the terms that are used here, and the Python
    SDK (docs/clients.md) does the signing and retrying for you.

    **Proposals.** To change a project, send a signed proposal for one transition of the statechart. The response is
    2xx once the change is committed, and 4xx if this attempt was refused. A 503 has the field `admitted`. If that is
    `false`, the proposal was not applied and never will be. Otherwise its outcome is unknown. It is always safe to
    retry a proposal with the same `idem_key`, at any time and on any node.

    **Signatures.** Proposals, facts and orders are signed with Ed25519. The signed bytes are `swoosh/<kind>/v1`, a line
    feed, and the canonical JSON (RFC 8785) of the object as sent, with `signature` removed and `cluster_id` added.
    A signed body must have no floats and no duplicate keys, and its text must be in Unicode NFC.

    **Rate limits.** A node can limit the proposals per second from each address, from each signer and for each project.
    One second's allowance may arrive as a burst, and a batch counts as the number of its proposals. Over the limit, the
    response is 429 with `Retry-After` in seconds, and nothing is stored. In an array, each proposal is refused
    separately. A node sends at most 50 of these refusals per second, and delays further ones for up to `Prefer: wait`.

    **Paging.** `limit` sets the size of a page. For the next page, pass the response's `next` as `after` to `/projects`,
    or as `from` to `/wal`, `/decisions` and `/changes`, until `next` is null. Routes that have an `offset` skip that
    many items. `/tasks` has no pages, and lists at most 1,000 tasks. `/state` has all tasks.
    Each page is a read of its own, so a list may change between two pages. With `offset`, you can then miss an item or get it twice.

    **One node.** With the header `X-Swoosh-To-Node: ID`, any node passes a request on to the node with that id, which
    checks it as its own. That works for `/admin/…`, `/health…`, `/members`, `/metrics`, `/outboxes`, `/projects`,
    `/rejections`, `/snapshots`, `/state` and `/wal`. The response is 404 for an unknown id, 501 if that node's release
    is too old, and 503 if it cannot be reached. `X-Swoosh-Node` says who has answered.

    **Cached reads.** A read with `Cache-Control: max-age=1` may get the response that another reader got less than a
    second ago. It never gets one from before its `min_index`, or from before the current leader was elected. A
    `max-age` above 2 counts as 2.

servers: [{url: /}]
security: [{}, {readToken: []}, {whooshToken: []}]
tags:
  - {name: proposals, description: "Change the state of a project"}
  - {name: reads, description: "Read committed state and records"}
  - {name: page, description: "Data for the web page. These responses may change with any release, so programs should use the routes tagged `reads`"}
  - {name: health, description: "Health, metrics and documentation, for monitoring and load balancers"}
  - {name: admin, description: "Commands that change the whole cluster, facts about the outside world, and orders to a single node"}
  - {name: whoosh, description: "The API of WHOOSH, the coordinator that SWOOSH replaces. Callers send a bearer token, and the node signs for them. See docs/whoosh.md"}

paths:
  /transition:
    post:
      tags: [proposals]
      operationId: propose
      summary: Propose one transition
      security: [{}]
      parameters:
        - {$ref: "#/components/parameters/dryRun"}
        - {$ref: "#/components/parameters/prefer"}
        - {$ref: "#/components/parameters/signature"}
        - {$ref: "#/components/parameters/idemKeyHeader"}
        - {$ref: "#/components/parameters/hlcHeader"}
        - {$ref: "#/components/parameters/windowHeader"}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Proposal"}}}
      responses:
        "200": {$ref: "#/components/responses/Accepted"}
        "202":
          description: "The same body as with 200, if the request has `Prefer: respond-async`. It is also sent only after the commit"
          headers:
            Location: {schema: {type: string}, description: URL of the recorded outcome}
            Preference-Applied: {schema: {const: respond-async}}
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /transitions:
    get:
      tags: [proposals]
      operationId: outcomeByQuery
      summary: "The same as `/transitions/{key}`, for idempotency keys that cannot be part of a URL's path, such as `..`"
      parameters:
        - {name: idem_key, in: query, required: true, schema: {type: string, maxLength: 200}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200": {$ref: "#/components/responses/Accepted"}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/NotYet"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      tags: [proposals]
      operationId: proposeMany
      summary: Propose up to 512 transitions for one or more projects
      description: |
        The body is a JSON array of signed proposals, the same as NDJSON, or a signed batch. A signed batch has one
        signature of kind `batch`, over `cluster_id` and `proposals`. Its proposals may have `@prev` as
        `current_state_hash`, which stands for the hash that the previous proposal for the same project produces.
        The status is 200 even if individual proposals are refused, so check each outcome.
      security: [{}]
      parameters:
        - {$ref: "#/components/parameters/dryRun"}
        - {$ref: "#/components/parameters/prefer"}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - {type: array, minItems: 1, maxItems: 512, items: {$ref: "#/components/schemas/Proposal"}}
                - {$ref: "#/components/schemas/SignedBatch"}
          application/x-ndjson: {schema: {type: string}}
      responses:
        "200":
          description: "One outcome per proposal, in order; NDJSON if the request was NDJSON"
          content:
            application/json: {schema: {$ref: "#/components/schemas/Outcomes"}}
            application/x-ndjson: {schema: {type: string}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /hmmm/messages:
    post:
      tags: [proposals]
      operationId: message
      summary: "Submit a vote or a proposal as a message of HMMM, the messaging layer of CHORUS agents"
      description: |
        A message of type `swoosh.vote.v1` is a vote for a council, which the leader collects. One of type
        `swoosh.proposal.v1` is handled as in `POST /transition`. Types that do not begin with `swoosh.` are ignored.
        Only the signature in `data` authenticates a message; `from`, `timestamp` and `hop_count` have no effect. You may
        post a message any number of times, to any node. See docs/councils.md.
      security: [{}]
      parameters: [{$ref: "#/components/parameters/prefer"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - {$ref: "#/components/schemas/VoteMessage"}
                - {$ref: "#/components/schemas/ProposalMessage"}
                - {$ref: "#/components/schemas/OtherMessage"}
      responses:
        "200":
          description: "The effect of the vote, proposal or other message"
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/VoteTaken"}
                  - {$ref: "#/components/schemas/Accepted"}
                  - {$ref: "#/components/schemas/Ignored"}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /council/votes:
    get:
      tags: [reads]
      operationId: votes
      summary: "The votes that the leader has received for a project's council"
      description: |
        The leader keeps votes only in memory. It discards them when they form a certificate, when a new election begins,
        and when it loses leadership. If a vote is missing, post it again.
      parameters: [{$ref: "#/components/parameters/project"}]
      responses:
        "200":
          description: "The votes, as they were submitted"
          content: {application/json: {schema: {$ref: "#/components/schemas/Votes"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /transitions/{key}:
    get:
      tags: [proposals]
      operationId: outcome
      summary: The recorded outcome of an idempotency key
      parameters:
        - {name: key, in: path, required: true, schema: {type: string, maxLength: 200}, description: URL-encoded}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200": {$ref: "#/components/responses/Accepted"}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/NotYet"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /state:
    post:
      tags: [whoosh]
      operationId: notServedPostState
      summary: Not served
      responses: &notServed
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "501": {$ref: "#/components/responses/NotServed"}
        "503": {$ref: "#/components/responses/Unavailable"}
    get:
      tags: [reads]
      operationId: state
      summary: "The state of one project, exactly as it is hashed"
      parameters:
        - name: projection
          in: query
          schema: {type: string}
          description: "Names of regions, separated by commas, in any case. Default: all."
          example: Council,Ingestion
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/at"}
        - {name: If-None-Match, in: header, schema: {type: string}}
      responses:
        "200":
          description: Committed state
          headers: {ETag: {schema: {type: string}, description: The state hash as a weak entity tag}}
          content: {application/json: {schema: {$ref: "#/components/schemas/State"}}}
        "304": {description: The state has not changed, headers: {ETag: {schema: {type: string}}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: "The project does not exist. To create it, use `genesis` as `current_state_hash`"
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Refused"}
                  - {type: object, required: [genesis_hash], properties: {genesis_hash: {$ref: "#/components/schemas/Hash"}}}
        "410": {$ref: "#/components/responses/NotKept"}
        "500": {$ref: "#/components/responses/Refused"}
        "501": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /projects:
    get:
      tags: [reads]
      operationId: projects
      summary: All projects with their state hash and phases
      parameters:
        - {name: after, in: query, schema: {type: string}, description: The last id of the previous page}
        - {name: search, in: query, schema: {type: string}, description: Only projects with this text in their id}
        - {name: attention, in: query, schema: {type: string}, description: "Only projects that need a person for one of these reasons, separated by commas: `quarantined`, `paused`, `degraded`, or `waiting` for any other. A wait that no step has begun may show up to five minutes late"}
        - {name: phase, in: query, schema: {type: string}, description: "Only projects in this phase of a region, as in `Council:ELECT`"}
        - {name: counts, in: query, schema: {type: boolean}, description: "Add `counts`, which covers all of the caller's projects"}
        - {name: only_ids, in: query, schema: {type: boolean}, description: "List all matching ids in `ids`, and leave `projects` empty"}
        - {$ref: "#/components/parameters/limit"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: A page
          content: {application/json: {schema: {$ref: "#/components/schemas/Projects"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /members:
    get:
      tags: [reads]
      operationId: members
      summary: "The health of the cluster as this node sees it, with each member's own report"
      responses:
        "200":
          description: "The reports, which are at most two seconds old"
          content: {application/json: {schema: {$ref: "#/components/schemas/Members"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /members/events:
    get:
      tags: [reads]
      operationId: clusterEvents
      summary: "What has happened to the cluster, merged from the histories of all members that respond; it needs no leader"
      parameters:
        - {name: since_ms, in: query, description: "Leave out what had ended before this time, in milliseconds since 1970", schema: {type: integer, minimum: 0}}
        - {name: until_ms, in: query, description: "Leave out what began after this time", schema: {type: integer, minimum: 0}}
      responses:
        "200":
          description: "The events, the oldest first"
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterEvents"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /next-steps:
    get:
      tags: [reads]
      operationId: nextSteps
      summary: "The phases of a project, the transitions that may come next, and what blocks each of them"
      parameters:
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The current situation, according to this node's clock"
          content: {application/json: {schema: {$ref: "#/components/schemas/NextSteps"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /tasks:
    get:
      tags: [reads]
      operationId: tasks
      summary: "The tasks of a project, beginning with those that need attention"
      parameters:
        - {name: limit, in: query, schema: {type: integer, maximum: 1000, default: 50}}
        - {name: each, in: query, description: "The largest number of tasks to return for each state", schema: {type: integer, maximum: 1000}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The number of tasks in each state, and the first tasks"
          content: {application/json: {schema: {$ref: "#/components/schemas/Tasks"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /council/tasks:
    get:
      tags: [reads]
      operationId: councilTasks
      summary: "The tasks of a council with their results: those of the running plan, and then the finished ones of earlier cycles"
      parameters:
        - {name: limit, in: query, schema: {type: integer, maximum: 1000, default: 50}}
        - {name: offset, in: query, schema: {type: integer, default: 0}}
        - {name: task, in: query, description: "Only the task with this id, with the whole of a long result or verdict", schema: {type: string}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "A page of tasks"
          content: {application/json: {schema: {$ref: "#/components/schemas/CouncilTasks"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /board:
    get:
      tags: [reads]
      operationId: board
      summary: "The changes to a project's board of tasks since a given version"
      description: >-
        Send the `version` from your previous response as `since`, to any node. A node remembers the latest 4,096
        versions of the boards that were read from it. If it does not know your version, it sends the whole board.
      parameters:
        - {name: since, in: query, description: "The `version` of an earlier response", schema: {type: string}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The tasks that have changed, or all tasks if `whole` is true"
          content: {application/json: {schema: {$ref: "#/components/schemas/BoardChanges"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /board/excerpt:
    get:
      tags: [reads]
      operationId: boardExcerpt
      summary: "Selected tasks of a project's board, together with the tasks that they are waiting for"
      parameters:
        - {name: tasks, in: query, description: "Ids, separated by commas. Unknown ones are left out", schema: {type: string}}
        - {name: each, in: query, description: "Also return this many tasks of each state, in the order of `/tasks`", schema: {type: integer, maximum: 1000, default: 0}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The tasks, and the counts of the whole board"
          content: {application/json: {schema: {$ref: "#/components/schemas/BoardExcerpt"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /policy:
    get:
      tags: [reads]
      operationId: policy
      summary: "This node's policy for secrets, with which agents, mergers and workers scan too"
      responses:
        "200":
          description: "The policy"
          content:
            application/json:
              schema:
                type: object
                required: [policy, policy_hash]
                properties:
                  policy: {type: object, description: "The `version`, `rules` and `verdicts` of the policy's file. The built-in rules apply too"}
                  policy_hash: {type: string}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /view/session:
    get:
      tags: [page]
      operationId: viewSession
      summary: "Whether this server lets the web page take actions, and for which project and user"
      responses:
        "200":
          description: "On a node, `can_act` and `can_judge` are always false. `project` is set if exactly one project has a board"
          content:
            application/json:
              schema:
                type: object
                required: [can_act, project, user]
                properties:
                  can_act: {type: boolean}
                  can_judge: {type: boolean}
                  project: {type: [string, "null"]}
                  user: {type: [string, "null"], description: "The name of the caller's key"}
                  projects: {type: array, items: {type: string}, description: "The projects to which that key is limited, if it is"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}

  /view/board:
    get:
      tags: [page]
      operationId: viewBoard
      summary: "The board with its columns, the items that need a person, the agents, the merge queue and today's usage"
      description: Search and filters apply to the columns only.
      parameters:
        - {name: q, in: query, description: "Words that must all occur in a task's id, title, text or agents", schema: {type: string, maxLength: 200}}
        - {name: state, in: query, description: "Only the columns of these states, separated by commas", schema: {type: string}}
        - {name: agent, in: query, description: "Only tasks that this agent is working on or has worked on", schema: {type: string}}
        - {name: limit, in: query, description: "The largest number of cards in each column, and of items that need a person", schema: {type: integer, maximum: 500, default: 20}}
        - {name: more, in: query, description: "Different limits for individual columns, or for the list `needs`", example: "OPEN:100,needs:50", schema: {type: string}}
        - {name: offset, in: query, description: "How many cards of each column to skip", schema: {type: integer, default: 0}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/at"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses: &viewResponses
        "200":
          description: The view
          content: {application/json: {schema: {type: object, required: [project]}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project or the task does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "410": {$ref: "#/components/responses/NotKept"}
        "500": {$ref: "#/components/responses/Refused"}
        "501": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /view/task:
    get:
      tags: [page]
      operationId: viewTask
      summary: One task with its text as a Markdown tree, its attempts, verdicts, checks and usage
      parameters:
        - {name: task, in: query, required: true, description: "The task's id", schema: {type: string}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/at"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses: *viewResponses

  /view/usage:
    get:
      tags: [page]
      operationId: viewUsage
      summary: "The tokens, cost and time that agents have used, by day, agent and task, and the budgets"
      parameters:
        - {name: limit, in: query, description: "How many of the most expensive tasks to list", schema: {type: integer, maximum: 1000, default: 20}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/at"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses: *viewResponses

  /view/graph:
    get:
      tags: [page]
      operationId: viewGraph
      summary: The dependencies of at most 150 tasks, laid out in layers
      parameters:
        - {name: task, in: query, description: "If not all tasks fit, show this task and its neighbours", schema: {type: string}}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/at"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses: *viewResponses

  /windows:
    get:
      tags: [reads]
      operationId: windows
      summary: "The current time window of a project, and which kinds of steps it allows. Proposals are judged by the leader's clock"
      parameters:
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The current situation, according to this node's clock"
          content: {application/json: {schema: {$ref: "#/components/schemas/Windows"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404":
          description: The project does not exist
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /shadow:
    get:
      tags: [reads]
      operationId: shadow
      summary: "A summary of the comparison between this cluster and the WHOOSH that it is to replace"
      responses:
        "200":
          description: "For each part of WHOOSH's API, how many events were compared, and since when there has been no difference"
          content: {application/json: {schema: {$ref: "#/components/schemas/Shadow"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /shadow/report:
    get:
      tags: [reads]
      operationId: shadowReport
      summary: "The full report of the comparison with WHOOSH"
      responses:
        "200":
          description: The summary, the number of differences by field, examples, and what could not be compared
          content: {application/json: {schema: {$ref: "#/components/schemas/ShadowReport"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /shadow/mirror/{path}:
    post:
      tags: [whoosh]
      operationId: mirror
      parameters:
        - {name: path, in: path, required: true, schema: {type: string}, description: Path and query as sent to WHOOSH}
      summary: "Receive a copy of a request to WHOOSH from a trusted proxy, for the comparison"
      requestBody: {content: {"*/*": {schema: {}}}}
      responses:
        "204": {description: "The copy was received. The proxy need not wait for this response"}
        "403": {$ref: "#/components/responses/Refused"}
        "501":
          description: No WHOOSH is configured
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}

  /shadow/handed-back/{path}:
    post:
      tags: [whoosh]
      operationId: handedBack
      parameters:
        - {name: path, in: path, required: true, schema: {type: string}, description: Path and query as sent to WHOOSH}
      summary: "Receive a request that `swoosh whoosh hand-back` sends to WHOOSH, so that the comparison expects its change"
      requestBody: {content: {"*/*": {schema: {}}}}
      responses:
        "204": {description: "The request was noted"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "501":
          description: No WHOOSH is configured
          content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
        "503": {$ref: "#/components/responses/Unavailable"}

  /rollout:
    get:
      tags: [reads]
      operationId: rollout
      summary: "The progress of the migration from WHOOSH, with who answers each part and what prevents a switch"
      responses:
        "200":
          description: "The migration as this node sees it"
          content: {application/json: {schema: {$ref: "#/components/schemas/Rollout"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /rollout/retirement:
    get:
      tags: [reads]
      operationId: rolloutRetirement
      summary: "What would break if WHOOSH were retired now"
      description: "The node reads WHOOSH's lists for this. The response is 404 if it has no `whoosh.legacy_url`."
      responses:
        "200":
          description: "The risks, including whatever could not be checked"
          content:
            application/json:
              schema:
                type: object
                required: [since_ms, risks]
                properties:
                  since_ms: {type: integer, description: "Since when all nodes have recorded calls, in milliseconds since 1970"}
                  risks:
                    type: array
                    items:
                      type: object
                      required: [kind, problem, advice]
                      properties:
                        kind: {enum: [part, route, caller, work, webhook, mesh, helper, setting, unchecked]}
                        problem: {type: string}
                        advice: {type: string}
                        calls:
                          type: object
                          description: "The number of such calls, with the time and the caller of the last one"
                          properties: {count: {type: integer}, last_ms: {type: integer}, address: {type: string}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /health:
    get:
      tags: [health]
      operationId: health
      summary: "A health report of this node. The status is 200 as long as the process serves requests"
      security: [{}]
      parameters: [{$ref: "#/components/parameters/project"}]
      responses:
        "200":
          description: "The report. It has this status even if the node is catching up or has no leader"
          content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}

  /health/live:
    get:
      tags: [health]
      operationId: live
      summary: "Liveness probe, which passes while the process serves requests"
      security: [{}]
      responses: &probe
        "200": {$ref: "#/components/responses/ProbeHolds"}
        "400": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/ProbeFails"}
    head: {tags: [health], operationId: headLive, summary: The same probe without a body, security: [{}], responses: *probe}
    options: &options
      summary: The methods of this probe
      tags: [health]
      security: [{}]
      responses: {"200": {description: The allowed methods, headers: {Allow: {schema: {type: string}}}}}

  /health/ready:
    get:
      tags: [health]
      operationId: ready
      summary: "Readiness probe, which passes while the node keeps up with the leader, can forward to it, and is in contact with a majority"
      security: [{}]
      parameters:
        - {name: max_lag, in: query, schema: {type: integer, minimum: 0}, description: "How many log entries the node may be behind the leader"}
        - {name: X-Swoosh-Cluster, in: header, schema: {type: string}, description: "Fail unless the node belongs to the cluster with this id. `/leader` and `/follower` read it too"}
      responses: *probe
    head: {tags: [health], operationId: headReady, summary: The same probe without a body, security: [{}], responses: *probe}
    options: *options

  /health/standalone:
    get:
      tags: [health]
      operationId: standalone
      summary: "A probe that passes if the node is ready, and passes no requests on to a WHOOSH"
      security: [{}]
      responses: &standalone
        "200": {$ref: "#/components/responses/ProbeHolds"}
        "400": {$ref: "#/components/responses/Refused"}
        "404": {description: "The node is in front of a WHOOSH, so only its caller may repeat a write on WHOOSH's routes", content: {text/plain: {schema: {type: string}}}}
        "503": {$ref: "#/components/responses/ProbeFails"}
    head: {tags: [health], operationId: headStandalone, summary: The same probe without a body, security: [{}], responses: *standalone}
    options: *options

  /leader:
    get: {tags: [health], operationId: leader, summary: "A probe that passes if this node is the leader", security: [{}], responses: *probe}
    head: {tags: [health], operationId: headLeader, summary: The same probe without a body, security: [{}], responses: *probe}
    options: *options

  /follower:
    get: {tags: [health], operationId: follower, summary: "A probe that passes if this node follows a leader", security: [{}], responses: *probe}
    head: {tags: [health], operationId: headFollower, summary: The same probe without a body, security: [{}], responses: *probe}
    options: *options

  /wal:
    get:
      tags: [reads]
      operationId: wal
      summary: "The write-ahead log (WAL) of one project, with one record for each accepted transition"
      parameters: &page
        - {$ref: "#/components/parameters/project"}
        - {name: from, in: query, schema: {type: integer, minimum: 0, default: 1}, description: First sequence number}
        - {name: to, in: query, schema: {type: integer, minimum: 0}, description: Last sequence number}
        - {name: search, in: query, schema: {type: string}, description: "Up to eight texts, with commas between them. Records whose JSON has none of them are left out. One request searches at most four megabytes, so a page may be empty although `next` is set"}
        - {name: skip_removed, in: query, schema: {type: boolean, default: false}, description: "If the record `from` was removed, begin with the oldest one that is kept"}
        - {$ref: "#/components/parameters/limit"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses: &records
        "200":
          description: >-
            A page of at most a megabyte. `next` says where the next one begins; the page after the last is empty.
            NDJSON if `Accept` asks for it.
          headers:
            X-Swoosh-First-Seq: {schema: {type: integer}, description: "The oldest record that is kept"}
          content:
            application/json: {schema: {$ref: "#/components/schemas/Records"}}
            application/x-ndjson: {schema: {type: string}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "410":
          description: "`NOT_KEPT`: the record `from` was removed, and `first_seq` is the oldest one that is kept"
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Refused"}
                  - {type: object, required: [first_seq], properties: {first_seq: {type: integer}}}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /changes:
    get:
      tags: [reads]
      operationId: changes
      summary: "The changes to one project between two positions in the log, and who proposed them"
      parameters:
        - {$ref: "#/components/parameters/project"}
        - name: from
          in: query
          required: true
          schema: {type: string}
          description: "Begin after this log index, or after this time (`2026-10-19T01:23:45Z`)"
          example: "4711"
        - {name: to, in: query, schema: {type: string}, description: "End at this log index or time. By default, end at the newest entry"}
        - {$ref: "#/components/parameters/limit"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: The accepted transitions in order, each with the fields that it changed
          content: {application/json: {schema: {$ref: "#/components/schemas/Changes"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "410": {$ref: "#/components/responses/NotKept"}
        "500": {$ref: "#/components/responses/Refused"}
        "501": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /decisions:
    get:
      tags: [reads]
      operationId: decisions
      summary: "The Decision Records of one project, which say why each transition was accepted (docs/reference/records.md)"
      parameters: *page
      responses: *records

  /decisions/{id}:
    get:
      tags: [reads]
      operationId: decision
      summary: One Decision Record
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "`sha256-<hex>` or bare hex"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The record, byte for byte as it is stored"
          content: {application/json: {schema: {type: object, required: [dr_id, prev_dr, guards]}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/NotYet"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /reports/{seq}:
    get:
      tags: [reads]
      operationId: report
      summary: The whole result or reason that came with a step
      description: "The state has at most 4,096 characters of a text, and refers to the rest in a field such as `ResultReport`. A report stays as long as its record does, or the state refers to it."
      parameters:
        - {name: seq, in: path, required: true, schema: {type: integer, minimum: 1}, description: "The `Seq` of a reference in the state, or the `seq` of a WAL record that has a `report_hash`"}
        - {$ref: "#/components/parameters/project"}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200":
          description: "The report, byte for byte as it was hashed"
          content: {application/json: {schema: {type: object, required: [text, artifacts, details]}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /rejections:
    get:
      tags: [reads]
      operationId: rejections
      summary: Recent refusals
      description: |
        Proposals and facts that were sent to this node with a valid signature, and were refused.
        A `STALE_STATE` refusal is left out once its idempotency key has been accepted.
      parameters:
        - name: everywhere
          in: query
          schema: {enum: ["true", "false"], default: "false"}
          description: "Also include the refusals of the other nodes that respond"
        - {name: project, in: query, schema: {type: string}}
        - {name: signer, in: query, schema: {type: string}}
        - {name: idem_key, in: query, schema: {type: string}, description: "Only refusals with this idempotency key. Use it to find out why a proposal was refused"}
        - {$ref: "#/components/parameters/limit"}
      responses:
        "200":
          description: "Newest first; NDJSON if `Accept` asks for it"
          content:
            application/json:
              schema:
                type: object
                required: [node, rejections]
                properties: {node: {type: string}, rejections: {type: array, items: {type: object}}}
                additionalProperties: false
            application/x-ndjson: {schema: {type: string}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /watch:
    get:
      tags: [reads]
      operationId: watch
      summary: "A stream of accepted transitions, as Server-Sent Events. `/wal` has the authoritative history"
      description: |
        Each event has the type `transition`, the WAL record as `data`, and `index.seq` as its id. Send that id as
        `Last-Event-ID` to resume the stream of one project without a gap. Where a stream cannot be resumed, it begins
        with `event: gap`. That happens with `project=*`, with an id that the project has not reached, and after the
        cluster was restored from a backup. A `gap` with `first_seq` in its data stands for removed records, and the
        stream goes on with that record. A reader that falls behind is disconnected.
      parameters:
        - {name: project, in: query, schema: {type: string, default: default}, description: "`*` for all projects"}
        - {name: from, in: query, schema: {type: integer}, description: "First sequence number; default: new events only"}
        - {name: newest, in: query, schema: {type: integer, maximum: 50}, description: "For dashboards that may skip events. Every two seconds, send at most this many of the newest events, beginning with past events since the node started. With `project=*`, the stream also has `event: members` with the response of `GET /members`, and `event: leader` as soon as the leader changes"}
        - {name: Last-Event-ID, in: header, schema: {type: string}}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/maxStaleness"}
        - {$ref: "#/components/parameters/minIndex"}
      responses:
        "200": {description: The stream, content: {text/event-stream: {schema: {type: string}}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /metrics:
    get:
      tags: [health]
      operationId: metrics
      summary: Prometheus metrics
      security: [{}]
      parameters: [{name: node, in: query, schema: {type: string}, description: "The id of the node whose metrics you want. Any other node passes the request on to that node"}]
      responses:
        "200": {description: Text format 0.0.4, content: {text/plain: {schema: {type: string}}}}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /:
    get:
      tags: [health]
      operationId: page
      summary: "The web page"
      security: [{}]
      parameters: [{name: Accept, in: header, schema: {type: string}, description: "The page is sent only if this includes text/html"}]
      responses:
        "200": {description: The page, content: {text/html: {schema: {type: string}}}}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}

  /page/{name}:
    get:
      tags: [health]
      operationId: pageFile
      summary: "A script, style sheet or image of the web page"
      security: [{}]
      parameters: [{name: name, in: path, required: true, schema: {type: string}}]
      responses:
        "200":
          description: The file
          content:
            text/css: {schema: {type: string}}
            text/javascript: {schema: {type: string}}
            image/svg+xml: {schema: {type: string}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /llms.txt:
    get:
      tags: [health]
      operationId: llms
      summary: "An index of the manual, for language models and other programs"
      security: [{}]
      responses:
        "200": {description: The list in Markdown, content: {text/plain: {schema: {type: string}}}}
        "500": {$ref: "#/components/responses/Refused"}

  /docs/{page}:
    get:
      tags: [health]
      operationId: doc
      summary: "A page of the manual"
      security: [{}]
      parameters: [{name: page, in: path, required: true, schema: {type: string}}]
      responses:
        "200":
          description: The page, or a text file to which a page links
          content: {text/markdown: {schema: {type: string}}, text/plain: {schema: {type: string}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /docs/{folder}/{page}:
    get:
      tags: [health]
      operationId: docBelow
      summary: "A page from the manual's folder `reference`"
      security: [{}]
      parameters:
        - {name: folder, in: path, required: true, schema: {type: string}}
        - {name: page, in: path, required: true, schema: {type: string}}
      responses:
        "200":
          description: The page, or a text file to which a page links
          content: {text/markdown: {schema: {type: string}}, text/plain: {schema: {type: string}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /openapi.json:
    get:
      tags: [reads]
      operationId: openapi
      summary: "This API description, as JSON"
      responses:
        "200": {description: OpenAPI 3.1, content: {application/json: {schema: {type: object, required: [openapi, paths]}}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /admin/identities:
    post: &command
      tags: [admin]
      summary: "Register or revoke a key (IDENTITY_ADDED, IDENTITY_REVOKED)"
      description: "The body is a proposal for the project `@cluster`, in the same form as for `/transition`. This path accepts only the transitions that its summary names."
      security: [{}]
      parameters:
        - {$ref: "#/components/parameters/dryRun"}
        - {$ref: "#/components/parameters/prefer"}
        - {$ref: "#/components/parameters/signature"}
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Proposal"}}}
      responses:
        "200": {$ref: "#/components/responses/Accepted"}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /admin/flags:
    post: {<<: *command, summary: "Set a flag (FLAG_SET)"}
  /admin/settings:
    post: {<<: *command, summary: "Change a replicated setting (SETTING_SET)"}
  /admin/members:
    post: {<<: *command, summary: "Accept the new store of a node (MEMBER_REJOINED), or take a step of a change of members (MEMBER_CHANGE_…)"}

  /admin/facts:
    post:
      tags: [admin]
      operationId: facts
      summary: "Report signed observations of the outside world (docs/reference/facts.md)"
      security: [{}]
      parameters: [{$ref: "#/components/parameters/prefer"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - {$ref: "#/components/schemas/Fact"}
                - {type: array, minItems: 1, maxItems: 512, items: {$ref: "#/components/schemas/Fact"}}
      responses:
        "200":
          description: "The outcome. For an array, there is one outcome per fact, in the same order"
          content:
            application/json:
              schema: {oneOf: [{$ref: "#/components/schemas/FactAccepted"}, {$ref: "#/components/schemas/Outcomes"}]}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /admin/snapshot:
    post: &order
      tags: [admin]
      summary: "Ask a node to take a snapshot, which begins within a few seconds"
      security: [{}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Order"}}}
      responses: &orderAnswers
        "200":
          description: The order is accepted
          content: {application/json: {schema: {$ref: "#/components/schemas/Done"}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /admin/backup:
    post:
      <<: *order
      summary: Get the node's newest snapshot as a tar archive, for `swoosh snapshot save FILE`
      responses:
        <<: *orderAnswers
        "200":
          description: "An archive that begins with `backup.json`, which names the cluster and has the digest of every file. The files follow"
          content: {application/x-tar: {schema: {type: string, format: binary}}}
        "404": {$ref: "#/components/responses/Refused"}
  /admin/bootstrap:
    post:
      <<: *order
      summary: "Take a step of `swoosh bootstrap` on a node whose disk is empty. Any other node refuses it"
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/BootstrapOrder"}}}
      responses:
        <<: *orderAnswers
        "200":
          description: "How far the node has come. An order that is not due changes nothing"
          content: {application/json: {schema: {$ref: "#/components/schemas/EmptyDisk"}}}
  /snapshots:
    get:
      tags: [health]
      summary: The snapshots that this node keeps, oldest first
      responses:
        "200":
          description: "The manifest of each snapshot"
          content: {application/json: {schema: {$ref: "#/components/schemas/Snapshots"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /admin/report-settings:
    post:
      <<: *order
      summary: "Get the settings with which a node runs, for `swoosh convert`"
      responses:
        <<: *orderAnswers
        "200":
          description: "The settings, by their keys in `swoosh.toml`"
          content: {application/json: {schema: {$ref: "#/components/schemas/SettingsReport"}}}
  /admin/transfer-leadership:
    post: {<<: *order, summary: "Transfer leadership to another node. Send this to the leader"}
  /outboxes:
    get:
      tags: [health]
      summary: "The records that are waiting for delivery to a sink, and why. Send this to the leader"
      responses:
        "200":
          description: "The outbox (delivery queue) of each configured sink"
          content: {application/json: {schema: {$ref: "#/components/schemas/Outboxes"}}}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /admin/outbox-retry:
    post: {<<: *order, summary: "Retry the deliveries of an outbox now. Send this to the leader"}
  /admin/outbox-pass-over:
    post:
      <<: *order
      summary: "Skip a record that a sink refuses. Send this to the leader"
      responses:
        <<: *orderAnswers
        "404": {$ref: "#/components/responses/Refused"}

  # --- What WHOOSH served (docs/whoosh.md) -----------------------------------------------------------

  /api/v1/projects:
    post:
      tags: [whoosh]
      operationId: whooshCreateProject
      summary: Create a project whose council the cluster forms
      description: "Proposes PROJECT_CREATED with the given roles, or else with the core roles of the node's role file. The response is 409 if the id is taken."
      security: [{}, {whooshToken: []}]
      requestBody: &whooshBody
        required: true
        content: {application/json: {schema: {type: object, additionalProperties: true}}}
      responses: &whooshPost
        "200": {$ref: "#/components/responses/WhooshDone"}
        "201": {$ref: "#/components/responses/WhooshDone"}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "404": {$ref: "#/components/responses/Refused"}
        "408": {$ref: "#/components/responses/Refused"}
        "409": {$ref: "#/components/responses/Refused"}
        "413": {$ref: "#/components/responses/Refused"}
        "415": {$ref: "#/components/responses/Refused"}
        "429": {$ref: "#/components/responses/Unavailable"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
    get:
      tags: [whoosh]
      operationId: whooshProjects
      summary: "All projects, in pages"
      security: [{}, {whooshToken: []}]
      parameters: &whooshPage
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 500, default: 50}}
        - {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/maxStaleness"}
      responses:
        <<: &whooshGet
          "400": {$ref: "#/components/responses/Refused"}
          "401": {$ref: "#/components/responses/Unsigned"}
          "403": {$ref: "#/components/responses/Refused"}
          "404": {$ref: "#/components/responses/Refused"}
          "429": {$ref: "#/components/responses/Unavailable"}
          "500": {$ref: "#/components/responses/Refused"}
          "503": {$ref: "#/components/responses/Unavailable"}
        "200":
          description: A page
          content:
            application/json:
              schema:
                type: object
                required: [projects, total, limit, offset]
                properties:
                  projects: {type: array, items: {$ref: "#/components/schemas/WhooshProject"}}
                  total: {type: integer}
                  limit: {type: integer}
                  offset: {type: integer}
                additionalProperties: false

  /api/v1/projects/{id}:
    get:
      tags: [whoosh]
      operationId: whooshProject
      summary: One project
      security: [{}, {whooshToken: []}]
      parameters: &whooshOne
        - {name: id, in: path, required: true, schema: {type: string}}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/maxStaleness"}
      responses:
        <<: *whooshGet
        "200": {description: The resource, content: {application/json: {schema: {$ref: "#/components/schemas/WhooshProject"}}}}

  /api/v1/opportunities/council:
    post:
      tags: [whoosh]
      operationId: whooshOpportunity
      summary: Ask the cluster to form a council
      description: |
        Proposes PROJECT_CREATED if the project is new, and otherwise COUNCIL_PROFILES_LOADED. The cluster then offers
        the roles to registered agents, and its nodes vote on their claims. Until another election begins, a repeat of
        the request counts as the same operation.
      security: [{}, {whooshToken: []}]
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/councils/{id}:
    get:
      tags: [whoosh]
      operationId: whooshCouncil
      summary: State of a council and its members
      security: [{}, {whooshToken: []}]
      parameters: *whooshOne
      responses:
        <<: *whooshGet
        "200": {description: The resource, content: {application/json: {schema: {$ref: "#/components/schemas/WhooshCouncil"}}}}

  /api/v1/councils/{id}/artifacts:
    get:
      tags: [whoosh]
      operationId: whooshArtifacts
      summary: References to the results of a council, and its members' submissions
      security: [{}, {whooshToken: []}]
      parameters: *whooshOne
      responses:
        <<: *whooshGet
        "200":
          description: "Evidence of completed tasks, and submissions"
          content:
            application/json:
              schema:
                type: object
                required: [council_id, artifacts, state_hash]
                properties:
                  council_id: {type: string}
                  condition: {$ref: "#/components/schemas/Condition"}
                  waiting_for: {$ref: "#/components/schemas/WaitingFor"}
                  artifacts:
                    type: array
                    items:
                      type: object
                      required: [kind, reference, agent_id]
                      properties:
                        kind: {enum: [task, submission]}
                        reference: {type: string}
                        agent_id: {type: string}
                        task: {type: string}
                        cycle: {type: integer}
                        plan_hash: {$ref: "#/components/schemas/Hash"}
                      additionalProperties: false
                  submissions:
                    description: "The members' submissions as they were sent: the latest 64 that are delivered, and then those that wait"
                    type: array
                    items:
                      type: object
                      required: [agent_id, status, result, artifacts, details]
                      properties:
                        agent_id: {type: string}
                        status: {enum: [submitted, accepted]}
                        result: {type: [string, "null"]}
                        artifacts: {type: array}
                        details: {$ref: "#/components/schemas/WhooshDetails"}
                      additionalProperties: false
                  erased: {$ref: "#/components/schemas/WhooshErasure"}
                  state_hash: {$ref: "#/components/schemas/Hash"}
                additionalProperties: false

  /api/v1/councils/{id}/claims:
    post:
      tags: [whoosh]
      operationId: whooshClaimRole
      summary: "Claim a role in a council for an agent, and get the role's profile"
      description: "Proposes COUNCIL_ROLE_CLAIMED. The response is 201, or 200 if the agent already has the role. It is 409 if another agent has the role, and 404 if the role or council is unknown."
      security: [{}, {whooshToken: []}]
      parameters: &whooshId
        - {name: id, in: path, required: true, schema: {type: string}}
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks:
    get:
      tags: [whoosh]
      operationId: whooshTasks
      summary: "The tasks of all boards and council plans. With `status=open`, only those that can be claimed now"
      security: [{}, {whooshToken: []}]
      parameters:
        - {name: status, in: query, schema: {enum: ["", open, claimed, completed, blocked, cancelled]}}
        - {name: project, in: query, schema: {type: string}, description: Only the tasks of this project}
        - {name: label, in: query, schema: {type: string}, description: Only the tasks with exactly this label}
        - {name: Prefer, in: header, schema: {type: string}, description: "With `wait` or `wait=SECONDS`, the request waits up to ten seconds if no task matches"}
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 500, default: 50}}
        - {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/maxStaleness"}
      responses:
        <<: *whooshGet
        "200":
          description: A page
          content:
            application/json:
              schema:
                type: object
                required: [tasks, total, limit, offset]
                properties:
                  tasks: {type: array, items: {$ref: "#/components/schemas/WhooshTask"}}
                  removed: {type: integer, description: "How many tasks of any status were removed after the retention period, and are not listed. Left out if none was"}
                  total: {type: integer}
                  limit: {type: integer}
                  offset: {type: integer}
                additionalProperties: false

  /api/v1/tasks/{id}:
    get:
      tags: [whoosh]
      operationId: whooshTask
      summary: One task, by `<project>.<task>`
      security: [{}, {whooshToken: []}]
      parameters: *whooshOne
      responses:
        <<: *whooshGet
        "200": {description: The resource, content: {application/json: {schema: {$ref: "#/components/schemas/WhooshTask"}}}}

  /api/v1/tasks/{id}/claim:
    post:
      tags: [whoosh]
      operationId: whooshClaimTask
      summary: Claim a task
      description: "Proposes TASK_CLAIMED, or EXECUTION_TASK_CLAIMED for a task of a council's plan."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks/{id}/complete:
    post:
      tags: [whoosh]
      operationId: whooshCompleteTask
      summary: Complete a task, report a failure, or give the task back
      description: "Proposes TASK_DONE, or TASK_RETURNED if `status` is `failed` or `released`; for a task of a council's plan, EXECUTION_TASK_COMPLETED or EXECUTION_TASK_RELEASED. An `error` without a `status` is a failure, and an unknown `status` gets 400. The texts and up to 100 artifacts are kept whole, if they have at most 448 KiB together; more is refused, and the claim stays. A likely secret is redacted, and `warnings` says so. The task's evidence is the address of the first artifact, or the hash of the result if there is no artifact. If `attempt` names an attempt that has ended, the response is 409."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks/{id}/review:
    post:
      tags: [whoosh]
      operationId: whooshReviewTask
      summary: Approve or reject the task of another member
      description: "Proposes EXECUTION_APPROVAL_RECORDED. `verdict` is `approve` or `reject`, and a rejection needs a `reason`. `attempt`, `commit` or `evidence` may name the result that was reviewed. If a newer result has replaced that one, the response is 409. WHOOSH does not have this route."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks/ingest:
    post:
      tags: [whoosh]
      operationId: whooshIngest
      summary: "Add an issue as a task, or add sources to a project's content"
      description: "Proposes TASKS_ADDED for the project with the given id or repository, or TASK_ISSUE_CHANGED if the issue has a task and has changed (docs/reference/whoosh-details.md#ingest-an-issue-again). Also proposes INGESTION_SOURCES_RESOLVED if `sources` or the repository are new."
      security: [{}, {whooshToken: []}]
      requestBody: *whooshBody
      responses: *whooshPost

  /webhooks/gitea:
    post:
      tags: [whoosh]
      operationId: whooshGitea
      summary: "Receive a webhook from Gitea"
      description: |
        Keeps the board in step with the repository's issues, as `/webhooks/github` does (docs/forges.md#steer-from-the-forge). In addition,
        an issue titled "Design Brief" with the label `chorus-entrypoint` causes PROJECT_CREATED, and an issue with the
        label `bzzz-task` causes INGESTION_SOURCES_RESOLVED. Other events are ignored with 200. Gitea signs the request
        with HMAC-SHA256 in `X-Gitea-Signature`.
      security: [{}]
      parameters:
        - {name: X-Gitea-Signature, in: header, schema: {type: string}}
        - {name: X-Gitea-Event, in: header, schema: {type: string}}
        - &webhookProject
          name: project
          in: query
          schema: {type: string}
          description: The project whose board follows the issues. By default, the one that names the repository.
      requestBody: *whooshBody
      responses: &webhookAnswers
        <<: *whooshPost
        "202":
          description: "The event was received but is not applied yet. This node keeps working on it"
          content: {application/json: {schema: {$ref: "#/components/schemas/WhooshDone"}}}
        "501": {$ref: "#/components/responses/Refused"}

  /webhooks/github:
    post:
      tags: [whoosh]
      operationId: webhookGithub
      summary: "Receive a webhook from GitHub"
      description: |
        Keeps the board in step with the repository's issues (docs/forges.md#steer-from-the-forge). An issue becomes a task when a person with
        write access releases it (TASKS_ADDED). The task follows edits of the issue until it is claimed (TASK_EDITED).
        It is dropped when the issue is closed (TASK_DROPPED), and reopened with the issue (TASK_REOPENED). Other events
        are ignored with 200. GitHub signs the request with HMAC-SHA256 in `X-Hub-Signature-256`.
      security: [{}]
      parameters:
        - {name: X-Hub-Signature-256, in: header, schema: {type: string}}
        - {name: X-GitHub-Event, in: header, schema: {type: string}}
        - *webhookProject
      requestBody: *whooshBody
      responses: *webhookAnswers

  /webhooks/gitlab:
    post:
      tags: [whoosh]
      operationId: webhookGitlab
      summary: "Receive a webhook from GitLab"
      description: |
        Works like `/webhooks/github`. GitLab either sends the secret token in `X-Gitlab-Token`, or signs the request with
        a signing token in `webhook-signature`.
      security: [{}]
      parameters:
        - {name: X-Gitlab-Token, in: header, schema: {type: string}}
        - {name: webhook-signature, in: header, schema: {type: string}}
        - {name: X-Gitlab-Event, in: header, schema: {type: string}}
        - *webhookProject
      requestBody: *whooshBody
      responses: *webhookAnswers

  /api/v1/teams/{id}:
    get:
      tags: [whoosh]
      operationId: whooshTeam
      summary: A project and its council as a team
      security: [{}, {whooshToken: []}]
      parameters: *whooshOne
      responses:
        <<: *whooshGet
        "200": {description: The resource, content: {application/json: {schema: {$ref: "#/components/schemas/WhooshTeam"}}}}

  /api/v1/teams/{id}/activity:
    get:
      tags: [whoosh]
      operationId: whooshActivity
      summary: A WebSocket with a message per accepted transition of the project
      security: [{}, {whooshToken: []}]
      parameters: *whooshOne
      responses:
        <<: *whooshGet
        "101": {description: The stream; each message is a WAL record}

  /api/v1/teams/{id}/submissions:
    post:
      tags: [whoosh]
      operationId: whooshSubmit
      summary: Submit the results
      description: "In REVERB, proposes EXECUTION_SUBMITTED, and `status` is `submitted`. Otherwise it proposes EXECUTION_SUBMISSION_RECEIVED, and `status` is `accepted`: the result is kept, and submitted after its review."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/agents/register:
    post:
      tags: [whoosh]
      operationId: whooshRegister
      summary: Register an agent with its capabilities and address
      description: "Records an `agent` fact that this node signs. The response is 201 if the agent is new."
      security: [{}, {whooshToken: []}]
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/agents/{id}/status:
    post:
      tags: [whoosh]
      operationId: whooshAgentStatus
      summary: Report that an agent is present
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/agents:
    get:
      tags: [whoosh]
      operationId: whooshAgents
      summary: Registered agents
      security: [{}, {whooshToken: []}]
      parameters: *whooshPage
      responses:
        <<: *whooshGet
        "200":
          description: A page
          content:
            application/json:
              schema:
                type: object
                required: [agents, total, limit, offset]
                properties:
                  agents:
                    type: array
                    items:
                      type: object
                      required: [agent_id, name, capabilities, endpoint, status, last_seen]
                      properties:
                        agent_id: {type: string}
                        name: {type: string}
                        capabilities: {type: array, items: {type: string}}
                        endpoint: {type: [string, "null"]}
                        status: {type: string, description: "The status that the agent reported, or `offline` if its last report is too old"}
                        last_seen: {type: string}
                      additionalProperties: false
                  total: {type: integer}
                  limit: {type: integer}
                  offset: {type: integer}
                additionalProperties: false

  /api/v1/bootstrap-peers:
    get:
      tags: [whoosh]
      operationId: whooshBootstrapPeers
      summary: "Peers through which an agent can join the peer-to-peer network of agents"
      security: [{}, {whooshToken: []}]
      parameters: &whooshRead
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/maxStaleness"}
      responses:
        <<: *whooshGet
        "200":
          description: The content of the file `whoosh.bootstrap_peers`, and the agents that reported a peer address
          content:
            application/json:
              schema:
                type: object
                required: [bootstrap_peers]
                properties: {bootstrap_peers: {type: array, items: {$ref: "#/components/schemas/WhooshPeer"}}}
                additionalProperties: false

  /api/v1/topology:
    get:
      tags: [whoosh]
      operationId: whooshTopology
      summary: "The agents that are present, and the councils that they share"
      security: [{}, {whooshToken: []}]
      parameters: *whooshRead
      responses:
        <<: *whooshGet
        "200":
          description: "The network of agents, based on what they registered"
          content:
            application/json:
              schema:
                type: object
                required: [nodes, councils]
                properties:
                  nodes: {type: array, items: {$ref: "#/components/schemas/WhooshPeer"}}
                  councils:
                    type: array
                    items:
                      type: object
                      required: [council_id, members]
                      properties: {council_id: {type: string}, members: {type: array, items: {type: string}}}
                      additionalProperties: false
                additionalProperties: false

  /api/v1/assignments/{agent}:
    get:
      tags: [whoosh]
      operationId: whooshAssignment
      summary: Roles and tasks of one agent
      security: [{}, {whooshToken: []}]
      parameters:
        - {name: agent, in: path, required: true, schema: {type: string}}
        - {$ref: "#/components/parameters/consistency"}
        - {$ref: "#/components/parameters/minIndex"}
        - {$ref: "#/components/parameters/maxStaleness"}
      responses:
        <<: *whooshGet
        "200":
          description: "The agent's roles, and peers through which it can join the network of agents"
          content:
            application/json:
              schema:
                type: object
                required: [agent_id, config_epoch, assignments, bootstrap_peers]
                properties:
                  agent_id: {type: string}
                  config_epoch: {type: integer}
                  assignments:
                    type: array
                    items:
                      type: object
                      required: [project_id, council_id, role_name, role_profile, ucxl_address]
                      properties:
                        project_id: {type: string}
                        council_id: {type: string}
                        role_name: {type: string}
                        role_profile: {$ref: "#/components/schemas/WhooshProfile"}
                        ucxl_address: {type: string}
                      additionalProperties: false
                  bootstrap_peers: {type: array, items: {$ref: "#/components/schemas/WhooshPeer"}}
                additionalProperties: false

  /api/v1/status:
    get:
      tags: [whoosh]
      operationId: whooshStatus
      summary: The same as /health
      parameters: [{$ref: "#/components/parameters/project"}]
      responses:
        "200": {description: The same as /health, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}
        "400": {$ref: "#/components/responses/Refused"}
        "401": {$ref: "#/components/responses/Unsigned"}
        "403": {$ref: "#/components/responses/Refused"}
        "500": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /admin/health/details:
    get:
      tags: [whoosh]
      operationId: whooshHealthDetails
      summary: The same as /health for callers with a token
      security: [{}, {whooshToken: []}]
      parameters: [{$ref: "#/components/parameters/project"}]
      responses:
        <<: *whooshGet
        "200": {description: The same as /health, content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}

  /command:
    post:
      tags: [whoosh]
      operationId: notServedPostCommand
      summary: Not served
      responses: *notServed

  /api/v1/auth/login:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1AuthLogin
      summary: Not served
      responses: *notServed

  /api/v1/auth/logout:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1AuthLogout
      summary: Not served
      responses: *notServed

  /api/v1/auth/refresh:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1AuthRefresh
      summary: Not served
      responses: *notServed

  /api/v1/auth/agent-register:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1AuthAgentRegister
      summary: Not served
      responses: *notServed

  /api/v1/auth/me:
    get:
      tags: [whoosh]
      operationId: notServedGetApiV1AuthMe
      summary: Not served
      responses: *notServed

  /api/v1/teams:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1Teams
      summary: Not served
      responses: *notServed

  /api/v1/repositories:
    get:
      tags: [whoosh]
      operationId: notServedGetApiV1Repositories
      summary: Not served
      responses: *notServed
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1Repositories
      summary: Not served
      responses: *notServed

  /api/v1/metrics:
    get:
      tags: [whoosh]
      operationId: notServedGetApiV1Metrics
      summary: Not served
      responses: *notServed

  /api/v1/backbeat/status:
    get:
      tags: [whoosh]
      operationId: notServedGetApiV1BackbeatStatus
      summary: Not served
      responses: *notServed

  /api/v1/scaling:
    post:
      tags: [whoosh]
      operationId: notServedPostApiV1Scaling
      summary: Not served
      responses: *notServed

components:
  securitySchemes:
    readToken: {type: http, scheme: bearer, description: "Required for reads, unless `http.readers` admits the caller without one. It is a token from `http.read_tokens`, which opens all projects, or one that a key has signed (`swoosh identity token`), which opens that key's projects. A node asks for it with the response header `X-Swoosh-Token-Seconds`"}
    whooshToken:
      type: http
      scheme: bearer
      bearerFormat: JWT
      description: |
        A JWT from the configured identity provider, or a service token (docs/whoosh.md). It gives the caller a name and
        roles, and the node signs proposals on that caller's behalf. A token with any role also allows reads. By default,
        each caller may send 100 requests a minute from each address. The same limit applies to each address that sends
        no valid token.

  parameters:
    project: {name: project, in: query, schema: {type: string, default: default}}
    limit: {name: limit, in: query, schema: {type: integer, minimum: 0}, description: "The largest number of items to return"}
    dryRun:
      name: dry_run
      in: query
      schema: {enum: ["true", "false"], default: "false"}
      description: "Check the proposal and return its outcome, but write nothing"
    consistency:
      name: consistency
      in: query
      schema: {enum: [linearizable, local], default: linearizable}
      description: "A `linearizable` read includes every change that was acknowledged before. A `local` read does not wait for the leader's confirmation, and may be out of date"
    maxStaleness:
      name: max_staleness
      in: query
      schema: {type: integer, minimum: 0, default: 5}
      description: "With `consistency=local`, refuse the read if the node's last contact with a majority was more than this many seconds ago"
    at:
      name: at
      in: query
      schema: {type: string, pattern: '^\d+$|T'}
      description: |
        Return an earlier state: the one after this log index, or after the last entry at this time
        (`2026-10-19T01:23:45.678Z`). `index` in the response is the index of that entry. Each node keeps earlier states
        as far back as `history` in its configuration allows. For an older state, the response is 410 and names the
        oldest one that is available.
      example: "4711"
    minIndex: {name: min_index, in: query, schema: {type: integer, minimum: 0}, description: Wait until the node has applied this log index}
    prefer:
      name: Prefer
      in: header
      schema: {type: string}
      description: "Preferences as in RFC 7240. `wait=SECONDS` limits how long the node waits for an outcome. For a POST, a wait below 1 s counts as 1 s. A node grants a wait below 5 s to at most eight POSTs at a time, and lets further ones wait as long as usual. On /transition, `respond-async` asks for the status 202. `turn` makes callers that are refused with STALE_STATE get the new hash one at a time, so that their retries do not collide"
    signature: {name: X-HMMM-Signature, in: header, schema: {type: string}, description: "The signature, if it is not in the body"}
    idemKeyHeader: {name: X-Swoosh-Idem-Key, in: header, schema: {type: string}, description: "Optional. Must equal `idem_key` in the body. The header may also be named `Idempotency-Key` or `idem_key`"}
    hlcHeader: {name: X-Swoosh-HLC, in: header, schema: {type: string}, description: "Optional. Must equal `hlc` in the body. The header may also be named `hlc`"}
    windowHeader: {name: X-Swoosh-Window-Id, in: header, schema: {type: string}, description: "Optional. Must equal `window_id` in the body. The header may also be named `window_id`"}

  headers:
    RetryAfter: {schema: {type: integer, minimum: 1}, description: Seconds}

  responses:
    Accepted:
      description: "The proposal is committed and applied. In a dry run, it would be accepted"
      content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
    Refused:
      description: "The request was refused, and nothing changed. docs/reference/refusal-codes.md explains each code"
      content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
    NotKept:
      description: "The node has not kept a state that old, or has kept no earlier states yet"
      content:
        application/json:
          schema:
            allOf:
              - {$ref: "#/components/schemas/Refused"}
              - type: object
                required: [oldest]
                properties:
                  oldest: {type: [integer, "null"], description: The oldest entry after which the state can be shown}
    Unsigned:
      description: The signature or read token is missing or invalid
      headers: {WWW-Authenticate: {schema: {type: string}}}
      content: {application/json: {schema: {$ref: "#/components/schemas/Refused"}}}
    WhooshDone:
      description: "Success. Where a route creates something, the status is 201 the first time, and 200 for a repeat"
      content: {application/json: {schema: {$ref: "#/components/schemas/WhooshDone"}}}
    NotServed:
      description: "WHOOSH had this route, but SWOOSH does not serve it"
      content:
        application/json:
          schema:
            allOf:
              - {$ref: "#/components/schemas/Refused"}
              - type: object
                required: [reason, contact]
                properties: {reason: {type: string}, contact: {type: string, description: What to use instead}}
    NotYet:
      description: "Not found in the log up to `as_of_index`. It may still be applied later"
      content:
        application/json:
          schema:
            allOf:
              - {$ref: "#/components/schemas/Refused"}
              - type: object
                required: [as_of_index]
                properties:
                  as_of_index: {type: integer}
                  removed_until: {type: string, description: "For an idempotency key, if the project has removed records. A key that was applied up to this time is no longer found"}
    Unavailable:
      description: "The node could not decide the request. Retry after the time in `Retry-After`"
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/json:
          schema:
            allOf:
              - {$ref: "#/components/schemas/Refused"}
              - type: object
                required: [admitted]
                properties:
                  admitted: {type: boolean, description: "If false, the request was not applied and never will be. If true, its outcome is unknown"}
                  status: {const: cold}
                  missing: {type: array, items: {type: string}}
    ProbeHolds: {description: "The probe passes", content: {text/plain: {schema: {type: string}}}}
    ProbeFails:
      description: "The probe fails. The body gives the reason in one line"
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content: {text/plain: {schema: {type: string}}}

  schemas:
    Hash: {type: string, pattern: "^sha256-[0-9a-f]{64}$"}
    HLC: {type: string, pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]{12}[+]00:00#[0-9]+$"}

    Proposal:
      type: object
      # Nested, because generators take an `allOf` with one reference for an alias, and drop the fields beside it.
      allOf: [{allOf: [{$ref: "#/components/schemas/Step"}]}]
      required: [current_state_hash, transition, inputs_hash, signer, idem_key, hlc]
      properties:
        current_state_hash: {type: string, description: "The hash of the state on which the proposal is based, with the prefix `sha256-` or `sha256:`, or as bare hex. It may also be the hash of only the part that the transition concerns (docs/reference/hashes.md). Use `genesis` for a new project, and for transitions marked `unseen` in the statechart if you have not read the state. In a signed batch, `@prev` stands for the result of the previous proposal"}
        transition: {type: string, description: The canonical name or an alias}
        inputs_hash: {type: string, description: "SHA-256 over `swoosh/inputs/v1`, a line feed and the canonical bytes of `inputs`"}
        signer: {type: string, description: "`hmmm:pubkey:` and an Ed25519 key"}
        idem_key: {type: string, pattern: "^[A-Za-z0-9._:@/-]{1,200}$", description: "The idempotency key. A project applies each key at most once"}
        hlc: {type: string, description: "The caller's hybrid logical clock, as a time and a counter (`2025-10-19T01:23:45.678+00:00#7`) or as `physical-logical-node`"}
        window_id: {type: string, maxLength: 137, description: "For a transition that needs a window, `classes.CLASS.window_id` of `GET /windows`. A refusal because of the window names the right one"}
        evidence: {type: array, maxItems: 64, items: {type: string, maxLength: 512}, description: "Addresses that begin with `ucxl://` or `bubble://`"}
        project: {type: string, description: "The id of the project, or `@cluster`. The default is `default`"}
        inputs: {description: "The inputs, whose type `Step` gives for each transition"}
        on_behalf_of: {type: [string, "null"], description: "The caller for whom a node signs. Only a signer with the role `node` may set it"}
        signature: {type: [string, "null"], description: base64url}
      additionalProperties: false

    SignedBatch:
      type: object
      required: [proposals, signer, signature]
      properties:
        proposals: {type: array, minItems: 1, maxItems: 512, items: {$ref: "#/components/schemas/Proposal"}}
        signer: {type: string}
        signature: {type: string}
      additionalProperties: false

    Vote:
      type: object
      required: [cluster_id, project, election, member_set_hash, vote, voter, signature]
      properties:
        cluster_id: {type: string}
        project: {type: string}
        election: {type: integer}
        member_set_hash: {type: string, description: Hash of the present claims or of the seated members; empty if nobody is seated}
        vote: {type: string, description: "`approve`, `eject:` and a role, or `reelect`"}
        voter: {type: string, description: "`hmmm:pubkey:` and an Ed25519 key"}
        signature: {type: string, description: "The voter's signature of kind `vote`, over the first five fields"}
      additionalProperties: false

    VoteMessage:
      type: object
      required: [type, from, timestamp, data]
      properties:
        type: {const: swoosh.vote.v1}
        from: {type: string, description: The sender's peer id}
        timestamp: {type: [string, integer]}
        hop_count: {type: integer, default: 0}
        data: {$ref: "#/components/schemas/Vote"}
      additionalProperties: false

    ProposalMessage:
      type: object
      required: [type, from, timestamp, data]
      properties:
        type: {const: swoosh.proposal.v1}
        from: {type: string, description: The sender's peer id}
        timestamp: {type: [string, integer]}
        hop_count: {type: integer, default: 0}
        data: {$ref: "#/components/schemas/Proposal"}
      additionalProperties: false

    OtherMessage:
      type: object
      required: [type]
      properties: {type: {type: string, maxLength: 128, not: {pattern: "^swoosh[.]"}}}

    VoteTaken:
      type: object
      required: [success, type, became, project, election, vote, votes, threshold]
      properties:
        success: {const: true}
        type: {const: swoosh.vote.v1}
        became: {enum: [counted, known, settled], description: "`known`: a repeat; `settled`: the council is already seated"}
        project: {type: string}
        election: {type: integer}
        vote: {type: string}
        votes: {type: integer, description: "How many votes the leader has for this motion"}
        threshold: {type: integer}
      additionalProperties: false

    Ignored:
      type: object
      required: [success, type, became, reason]
      properties:
        success: {const: true}
        type: {type: string}
        became: {const: ignored}
        reason: {type: string}
      additionalProperties: false

    Votes:
      type: object
      required: [project, election, threshold, electorate, votes, node, leader]
      properties:
        project: {type: string}
        election: {type: integer}
        threshold: {type: integer}
        electorate: {type: array, items: {type: string}}
        votes: {type: array, items: {$ref: "#/components/schemas/Vote"}}
        node: {type: string, description: The node that answered}
        leader: {type: [string, "null"], description: "The leader that has these votes"}
      additionalProperties: false

    Order:
      type: object
      required: [order, node, hlc, signer, signature]
      properties:
        order: {enum: [snapshot, backup, report-settings, transfer-leadership, outbox-retry, outbox-pass-over]}
        node: {type: string, description: "The id of the node that is to carry out the order"}
        hlc: {type: string, description: "A timestamp within 30 s of that node's clock"}
        signer: {type: string, description: "A key with the role `admin`"}
        to: {type: [string, "null"], description: "The order's target. For transfer-leadership it is the next leader, for outbox-retry an outbox, and for outbox-pass-over a record, as `outbox/project/seq`"}
        signature: {type: string, description: "A signature of kind `order`"}
      additionalProperties: false

    SettingsReport:
      type: object
      required: [values, digests]
      properties:
        values: {type: object, description: "The value of each key"}
        digests: {type: object, additionalProperties: {type: string}, description: "An HMAC of what the named files hold, which only the holder of the node's signing key can compute"}
      additionalProperties: false

    BootstrapOrder:
      type: object
      required: [order, stores, signer, signature]
      properties:
        order: {enum: [bootstrap-data, bootstrap-prepare, bootstrap-commit], description: "The step. Only a restore sends data"}
        stores: {type: object, additionalProperties: {type: string}, description: "For each member of the genesis, `empty_disk.store` from its `/health`"}
        offset: {type: integer, description: "Where `data` begins in the backup; by default 0"}
        data: {type: string, description: "A piece of the backup, in Base64; by default empty"}
        signer: {type: string, description: "A key that has the role `admin` in the genesis"}
        signature: {type: string, description: "A signature of kind `order` over all other fields, with the digest of the piece as `data`"}
      additionalProperties: false

    EmptyDisk:
      type: object
      description: "The state of a node that has no store yet"
      required: [store, phase, received_bytes, problem]
      properties:
        store: {type: string, description: "The random id that its store will have"}
        phase: {enum: [empty, preparing, failed, prepared, committed]}
        received_bytes: {type: integer, description: "How much of a restore's backup has arrived"}
        problem: {type: [string, "null"], description: "Why the store could not be made, or null"}
      additionalProperties: false

    GuardOutcome:
      type: object
      required: [name, ok, reasons, facts]
      properties:
        name: {type: string}
        ok: {type: boolean}
        reasons: {type: array, items: {type: string}}
        facts: {type: array, items: {type: string}}
      additionalProperties: false

    Accepted:
      type: object
      required: [success, state_hash, quarantined, duplicate, project, transition, idem_key, index, seq, hlc, state_pre_hash, state_post_hash, record_hash, guard_outcomes, decision]
      properties:
        success: {const: true}
        status: {const: 200, description: "Present only in the items of `outcomes`"}
        state_hash: {$ref: "#/components/schemas/Hash"}
        quarantined: {type: boolean}
        duplicate: {type: boolean, description: "The proposal was applied earlier under this idempotency key. The hashes are those of that first time"}
        project: {type: string}
        transition: {type: string}
        idem_key: {type: string}
        index: {type: integer}
        seq: {type: integer}
        hlc: {$ref: "#/components/schemas/HLC"}
        state_pre_hash: {$ref: "#/components/schemas/Hash"}
        state_post_hash: {$ref: "#/components/schemas/Hash"}
        record_hash: {$ref: "#/components/schemas/Hash"}
        guard_outcomes: {type: array, items: {$ref: "#/components/schemas/GuardOutcome"}}
        decision: {type: string, description: The id of its Decision Record}
        changes:
          type: array
          items: {$ref: "#/components/schemas/Change"}
          description: "With `dry_run`: the fields that would change"
      additionalProperties: false

    Change:
      type: object
      required: [path, before, after]
      properties:
        path: {type: string, description: "`Council.Phase`, `Council.Claims[lead].Agent`, `Epoch[Council]`"}
        before: {description: "The value in `GET /state`; null if there was none"}
        after: {description: The value afterwards}
      additionalProperties: false

    WhooshDone:
      type: object
      description: |
        If a transition was applied, the response also has all fields of the schema Accepted. Each route adds fields of
        its own, such as `council_id`, `role_profile` or `ucxl_address`.
      required: [success]
      properties:
        success: {const: true}
        duplicate: {type: boolean, description: "An earlier request has already done this"}
        state_hash: {$ref: "#/components/schemas/Hash"}
        project_id: {type: string}
        council_id: {type: string}
        role_name: {type: string}
        role_profile: {$ref: "#/components/schemas/WhooshProfile"}
        agent_id: {type: string}
        task_id: {type: string}
        attempt: {type: string, description: "Names the attempt that a claim of a task has begun, which its result or failure can send back"}
        status: {type: string}
        ucxl_address: {type: string}
        removed: {const: true, description: "The task was removed after the retention period. Left out otherwise"}
        outcome: {enum: [merged, completed, dropped], description: How the removed task had ended}
        finished_at: {type: string, description: "When the removed task, or the plan of a council's task, had ended"}
        ignored: {type: boolean}
        reason: {type: string}
        warnings: {type: array, items: {type: string}, description: "What was not kept as it was sent. Left out if all was"}

    WhooshProfile:
      type: object
      required: [role_name, display_name, prompt_key, prompt_pack, capabilities, brief_routing_hint, default_brief_owner]
      properties:
        role_name: {type: string}
        display_name: {type: string}
        prompt_key: {type: string}
        prompt_pack: {type: string}
        capabilities: {type: array, items: {type: string}}
        brief_routing_hint: {type: string}
        default_brief_owner: {type: boolean}
      additionalProperties: false

    WhooshErasure:
      type: object
      description: Only for an erased project. The key that erased it, the name of that key, and the time
      required: [by, name, at]
      properties: {by: {type: string}, name: {type: string}, at: {type: string}}
      additionalProperties: false

    WhooshProject:
      type: object
      required: [id, name, council_id, team_id, brief, repository, status, phase, quarantined, created_at]
      properties:
        condition: {$ref: "#/components/schemas/Condition"}
        waiting_for: {$ref: "#/components/schemas/WaitingFor"}
        id: {type: string}
        name: {type: string}
        council_id: {type: string}
        team_id: {type: string}
        brief: {type: string}
        repository: {type: string}
        status: {type: string}
        phase: {type: string}
        quarantined: {type: boolean}
        created_at: {type: string}
        erased: {$ref: "#/components/schemas/WhooshErasure"}
        state_hash: {$ref: "#/components/schemas/Hash"}
      additionalProperties: false

    WhooshRole:
      type: object
      required: [role_name, agent_name, required, required_skills, description, status, agent_id]
      properties:
        role_name: {type: string}
        agent_name: {type: string}
        required: {type: boolean}
        required_skills: {type: array, items: {type: string}}
        description: {type: string}
        status: {enum: [open, claimed, seated]}
        agent_id: {type: [string, "null"]}
      additionalProperties: false

    WhooshCouncil:
      type: object
      required: [council_id, project_id, project_name, repository, project_brief, status, phase, election, core_roles, optional_roles, members, member_set_hash, formation_deadline, ucxl_address, state_hash]
      properties:
        condition: {$ref: "#/components/schemas/Condition"}
        waiting_for: {$ref: "#/components/schemas/WaitingFor"}
        council_id: {type: string}
        project_id: {type: string}
        project_name: {type: string}
        repository: {type: string}
        project_brief: {type: string}
        requested:
          description: "The brief and the repository of the latest request for a council. Left out if they are the project's"
          type: object
          required: [project_brief, repository]
          properties: {project_brief: {type: string}, repository: {type: string}}
          additionalProperties: false
        status: {enum: [planned, forming, formed, active, closed]}
        phase: {enum: [PLAN_ROLES, ELECT, TOOLING_SYNC, READY]}
        election: {type: integer}
        core_roles: {type: array, items: {$ref: "#/components/schemas/WhooshRole"}}
        optional_roles: {type: array, items: {$ref: "#/components/schemas/WhooshRole"}}
        members: {type: array, items: {$ref: "#/components/schemas/WhooshMember"}}
        member_set_hash: {oneOf: [{$ref: "#/components/schemas/Hash"}, {type: "null"}]}
        formation_deadline: {type: [string, "null"]}
        ucxl_address: {type: string}
        erased: {$ref: "#/components/schemas/WhooshErasure"}
        state_hash: {$ref: "#/components/schemas/Hash"}
      additionalProperties: false

    WhooshMember:
      type: object
      required: [role_name, agent_id]
      properties: {role_name: {type: string}, agent_id: {type: string}}
      additionalProperties: false

    WhooshTask:
      type: object
      required: [id, title, description, status, priority, repository, project_id, labels, claimed_by, evidence, ucxl_address]
      properties:
        id: {type: string, description: "`<project>.<task>`"}
        title: {type: string}
        description: {type: string}
        status: {enum: [open, claimed, completed, blocked, cancelled]}
        priority: {type: string}
        repository: {type: string}
        project_id: {type: string}
        issue_url: {type: [string, "null"]}
        labels: {type: array, items: {type: string}}
        created_at: {type: [string, "null"], description: When its issue arrived}
        claimed_by: {type: [string, "null"]}
        attempt: {type: [string, "null"], description: "Names the latest attempt, which a review can send back. Null before the first claim, and once a council's plan has ended"}
        evidence: {type: [string, "null"]}
        result: {type: [string, "null"], description: "The result of a completed task. It is a hash if a statechart before 13 could not keep the text"}
        reason: {type: [string, "null"], description: Why it was last opened again}
        artifacts: {type: array, description: "The artifacts that came with the result or the reason, as they were sent"}
        details: {$ref: "#/components/schemas/WhooshDetails"}
        reviews:
          description: The verdicts on the latest result
          type: array
          items:
            type: object
            required: [agent_id, verdict, reason, details]
            properties:
              agent_id: {type: string}
              verdict: {enum: [approve, reject]}
              reason: {type: [string, "null"]}
              details: {$ref: "#/components/schemas/WhooshDetails"}
            additionalProperties: false
        cycle: {type: integer, description: "For a council's task, the number of its cycle"}
        delivered: {type: boolean, description: "For a council's task whose plan has ended. It is false if an operator dropped the plan"}
        removed: {const: true, description: "The task was removed after the retention period. Left out otherwise"}
        outcome: {enum: [merged, completed, dropped], description: How the removed task had ended}
        finished_at: {type: string, description: "When the removed task, or the plan of a council's task, had ended"}
        ucxl_address: {type: string}
      additionalProperties: false

    WhooshDetails:
      description: "The further fields that came with a result or a reason, such as a `summary` beside a `result`. A value that was no text is encoded as JSON"
      type: object
      additionalProperties: {type: string}

    WhooshTeam:
      type: object
      required: [id, team_name, status, phase, task_title, task_description, repository_url, ucxl_address, members, tasks, created_at, state_hash]
      properties:
        condition: {$ref: "#/components/schemas/Condition"}
        waiting_for: {$ref: "#/components/schemas/WaitingFor"}
        id: {type: string}
        team_name: {type: string}
        status: {type: string}
        phase: {type: string}
        task_title: {type: string}
        task_description: {type: string}
        repository_url: {type: string}
        ucxl_address: {type: string}
        members: {type: array, items: {$ref: "#/components/schemas/WhooshMember"}}
        tasks:
          type: object
          required: [total, completed]
          properties: {total: {type: integer}, completed: {type: integer}}
          additionalProperties: false
        created_at: {type: string}
        erased: {$ref: "#/components/schemas/WhooshErasure"}
        state_hash: {$ref: "#/components/schemas/Hash"}
      additionalProperties: false

    WhooshPeer:
      type: object
      required: [agent_id, transport, certificate_hash, multiaddrs, endpoint]
      properties:
        agent_id: {type: string}
        transport: {type: string}
        certificate_hash: {type: [string, "null"]}
        multiaddrs: {type: array, items: {type: string}}
        endpoint: {type: [string, "null"]}
      additionalProperties: false

    FactAccepted:
      type: object
      required: [success, kind, subject, digest, index]
      properties:
        success: {const: true}
        status: {const: 200, description: "Present only in the items of `outcomes`"}
        kind: {type: string}
        subject: {type: string}
        digest: {$ref: "#/components/schemas/Hash"}
        index: {type: integer}
        warning: {type: string, description: "Why the fact can have no effect, such as a wrong subject"}
      additionalProperties: false

    Refused:
      type: object
      required: [success, error, code, failing_guard, reasons, state_hash, hlc_last, quarantined, retryable, help, guard_outcomes]
      properties:
        success: {const: false}
        status: {description: "In the items of `outcomes`, the HTTP status that this proposal would have got alone"}
        error: {type: string, description: "A message that begins with the error text of SWOOSH v1.0.0"}
        code: {$ref: "#/components/schemas/Code"}
        failing_guard: {type: [string, "null"]}
        reasons: {type: array, items: {type: string}}
        state_hash: {type: string, description: "The project's current state hash. It is empty if the request was refused before the state was read"}
        hlc_last: {type: string}
        window_id: {type: string, description: "If the window has caused the refusal, the `window_id` that the proposal must have now"}
        opens_in_ms: {type: integer, description: "If the transition's window is closed, the time until it opens. `Retry-After` has it in whole seconds. It is exact for tides, and an estimate for beats"}
        quarantined: {type: boolean}
        retryable: {type: boolean, description: The same proposal may succeed later}
        help: {type: string, description: "Advice on what to do next"}
        guard_outcomes: {type: array, items: {$ref: "#/components/schemas/GuardOutcome"}}
        record: {type: object, description: "With IDEM_KEY_REUSED: what the key was used for"}
        findings:
          type: array
          description: "With QUARANTINED, what the policy found in this request. If the field is absent, the project was already quarantined"
          items: {$ref: "#/components/schemas/Finding"}
        part_hash: {type: string, description: "With STALE_STATE, the current hash of the region or entry that the transition concerns. If you send it as `current_state_hash`, changes to other parts of the project do not make the proposal stale"}
        admitted: {type: boolean, description: "With 503. If false, the request was not applied and never will be"}

    Finding:
      type: object
      required: [rule, severity, location, value_hash]
      properties:
        rule: {type: string}
        severity: {enum: [low, medium, high, critical]}
        location: {type: string, description: "Place in the request, such as inputs.brief or proposals[3].evidence[0]"}
        value_hash: {type: string, description: "Hash of the value, which is stored nowhere"}
      additionalProperties: false

    Code:
      enum: [IDEM_KEY_REUSED, UNKNOWN_PROJECT, UNKNOWN_TRANSITION, INPUTS_INVALID, STALE_STATE, HLC_REGRESSION, HLC_TIE, HLC_SKEW, TERMINATED, QUARANTINED, PAUSED, RECOVERING, NOT_LICENSED, WRONG_PHASE, GUARD_REJECTED, INTERNAL, CHART_MISMATCH, FACT_REFUSED, MALFORMED, INPUTS_HASH_MISMATCH, IDEM_KEY_RESERVED, HEADER_MISMATCH, UNKNOWN_PROJECTION, UNSIGNED, UNKNOWN_SIGNER, BAD_SIGNATURE, NOT_AUTHORISED, TOO_LARGE, TOO_SLOW, UNSUPPORTED_MEDIA, RATE_LIMITED, NOT_FOUND, NOT_KEPT, NOT_IMPLEMENTED, TOO_MANY_PROJECTS, NO_LEADER, NO_QUORUM, COLD, OVERLOADED, CLOCK, HALTED, DISK_SLOW, DISK_LOW, STALE_READ, OUTCOME_UNKNOWN]

    Outcomes:
      type: object
      required: [outcomes]
      properties:
        outcomes:
          type: array
          items:
            type: object
            required: [status, success]
            anyOf:
              - {$ref: "#/components/schemas/Accepted"}
              - {$ref: "#/components/schemas/FactAccepted"}
              - {$ref: "#/components/schemas/Refused"}
      additionalProperties: false

    Provenance:
      type: object
      required: [index, node, leader, consistency]
      properties:
        index: {type: integer, description: "The index of the last log entry that this response includes"}
        node: {type: string, description: The node that answered}
        leader: {type: [string, "null"]}
        consistency: {enum: [linearizable, local]}

    State:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, state_hash, hash, hlc_last, region_hashes, collections, projection]
          properties:
            project: {type: string}
            state_hash: {$ref: "#/components/schemas/Hash"}
            hash: {$ref: "#/components/schemas/Hash"}
            hlc_last: {$ref: "#/components/schemas/HLC"}
            age_ms: {type: integer, description: "With `local`: milliseconds since contact with a majority"}
            region_hashes: {type: object, additionalProperties: {type: string, pattern: "^[0-9a-f]{64}$"}}
            collections: {type: array, items: {type: string}, description: Paths whose entries are hashed as a tree}
            projection:
              description: "The regions of the state, by name. `Control` is a summary of other regions, and is not hashed"
              type: object
              allOf: [{$ref: "#/components/schemas/Regions"}]
              properties:
                Identities:
                  description: Only in the project `@cluster`
                  type: object
                  properties:
                    Entries: {type: object, description: The identities by public key, additionalProperties: {$ref: "#/components/schemas/Identity"}}

    Changes:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, changes, next]
          properties:
            project: {type: string}
            next: {type: [integer, "null"], description: "The value of `from` that gets the next page"}
            changes:
              type: array
              items:
                type: object
                required: [index, seq, transition, signer, name, on_behalf_of, hlc, changes]
                properties:
                  index: {type: integer}
                  seq: {type: integer}
                  transition: {type: string}
                  signer: {type: string}
                  name: {type: string, description: The name under which the signer is registered now; empty if it is not}
                  on_behalf_of: {type: string}
                  hlc: {$ref: "#/components/schemas/HLC"}
                  changes: {type: array, items: {$ref: "#/components/schemas/Change"}}
                additionalProperties: false

    Projects:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [projects, next]
          properties:
            next: {type: [string, "null"], description: "The value of `after` that gets the next page"}
            total: {type: integer, description: "The number of projects that match the query, on all pages. `@cluster` is not counted"}
            counts:
              type: object
              required: [need_person, attention, phases]
              properties:
                need_person: {type: integer, description: The projects with any of the reasons in `attention`}
                attention: {type: object, additionalProperties: {type: integer}}
                phases: {type: object, additionalProperties: {type: integer}}
              additionalProperties: false
            ids: {type: array, items: {type: string}, description: "With `only_ids`, the ids of all matching projects"}
            projects:
              type: array
              items:
                type: object
                required: [project, state_hash, seq, hlc_last, quarantined, phases]
                properties:
                  project: {type: string}
                  state_hash: {$ref: "#/components/schemas/Hash"}
                  seq: {type: integer}
                  record_hash: {type: string, description: "The hash of the newest WAL record. It is empty if there is none"}
                  hlc_last: {$ref: "#/components/schemas/HLC"}
                  quarantined: {type: boolean}
                  condition: {$ref: "#/components/schemas/Condition"}
                  waiting_for: {$ref: "#/components/schemas/WaitingFor"}
                  phases: {type: object, additionalProperties: {type: string}}
                additionalProperties: false

    MemberChange:
      type: [object, "null"]
      description: The change of members in progress, as this node sees it (docs/operations.md#add-and-remove-nodes)
      required: [stage, begun_at, members, adding, removing, waiting_for, ready]
      properties:
        stage: {enum: [catching_up, sealed]}
        begun_at: {type: integer, description: The log index at which it began}
        members: {type: array, items: {type: string}, description: All members after the change}
        adding: {type: array, items: {type: string}}
        removing: {type: array, items: {type: string}}
        waiting_for: {type: object, additionalProperties: {type: string}, description: Why each of these nodes holds up the seal}
        differences:
          type: object
          description: The settings in which each new node that responds differs from the members; null until it has compared them
          additionalProperties: {type: [array, "null"], items: {type: string}}
        secrets: {type: array, items: {type: string}, description: The configuration keys that name secrets of the present members}
        ready:
          type: object
          description: The store and key of each next member that is ready. MEMBER_CHANGE_SEALED takes this as its input
          additionalProperties:
            type: object
            required: [incarnation, principal]
            properties: {incarnation: {type: string}, principal: {type: string}}
      additionalProperties: false

    ClusterEvent:
      type: object
      required: [kind, code, node, subject, text, at_ms, until_ms, state, count, seen_by, term, leaderless_ms, address]
      properties:
        kind: {enum: [start, stop, election, problem, operation, credential]}
        code: {type: string, description: "The cause of a stop, an election or a refusal, the operation, or the problem's code in `GET /health`"}
        node: {type: [string, "null"], description: "The node that it is about; null for the whole cluster"}
        subject: {type: [string, "null"], description: "For example the key, the outside system, the other end of a link, or the previous leader"}
        text: {type: string}
        at_ms: {type: integer, description: "Milliseconds since 1970, by the clocks of the majority"}
        until_ms: {type: [integer, "null"], description: "When a problem ended, a stopped node started again, or the last repeat occurred"}
        state: {enum: [ended, ongoing, unobserved], description: "`unobserved` if it still lasted when its observer stopped, or lost the leadership"}
        count: {type: integer, description: How many repeats it stands for}
        seen_by: {type: array, items: {type: string}}
        term: {type: [integer, "null"]}
        leaderless_ms: {type: [integer, "null"], description: How long there was no leader before an election}
        address: {type: [string, "null"], description: Where a refused credential came from}
      additionalProperties: false
    ClusterEvents:
      type: object
      required: [node, now_ms, events, lanes, silent, dropped, credentials_hidden]
      properties:
        node: {type: string}
        now_ms: {type: integer}
        no_majority_since_ms: {type: [integer, "null"], description: "Since when this node has had no contact with a majority; null while it has"}
        summary: {type: string, description: "One sentence about the outages and restarts of the period"}
        events: {type: array, items: {$ref: "#/components/schemas/ClusterEvent"}}
        lanes:
          type: array
          description: "When each node led, was absent, or had a problem. The last lane is the whole cluster's."
          items:
            type: object
            required: [node, spans]
            properties:
              node: {type: [string, "null"]}
              spans:
                type: array
                items:
                  type: object
                  required: [kind, from_ms, until_ms, text]
                  properties:
                    kind: {enum: [led, absent, problem, unknown]}
                    from_ms: {type: integer}
                    until_ms: {type: integer}
                    text: {type: string}
                  additionalProperties: false
            additionalProperties: false
        silent: {type: object, description: "Why the history of a member is missing", additionalProperties: {type: string}}
        dropped:
          type: array
          description: "The kinds of event that have reached their bound on a node, so that earlier ones are missing"
          items:
            type: object
            required: [node, kind, before_ms]
            properties:
              node: {type: string}
              kind: {type: string}
              before_ms: {type: integer}
            additionalProperties: false
        credentials_hidden: {type: boolean, description: "Refused credentials are shown only to the key of an operator or admin"}
      additionalProperties: false
    WorkVerdict:
      type: object
      description: "Whether the cluster accepts work, as far as this node knows. The leader's verdict counts."
      required: [accepted, cause, reason]
      properties:
        accepted: {type: boolean}
        cause: {type: [string, "null"], description: "`diverged`, `no_leader`, `disk_slow`, `disk_low`, `clock`, `no_license`, or `cold` if this node cannot tell yet"}
        reason: {type: [string, "null"]}
      additionalProperties: false
    Members:
      type: object
      required: [status, summary, faults_left, node, leader, index, cluster_id, insecure, traffic, checkpoint, halted, members]
      properties:
        status: {enum: [healthy, degraded, cold, no_leader, diverged]}
        verdict: {type: string, description: "As `status`, but `no_leader` whenever this node has no majority or cannot reach its leader, `refusing` if the leader accepts no work, `degraded` if another member is, and `needs_attention` in place of `healthy` while an outside system fails or a node keeps restarting"}
        work: {$ref: "#/components/schemas/WorkVerdict"}
        summary: {type: string, description: The reason in one line}
        no_majority_since_ms: {type: [integer, "null"], description: "Since when this node has had no contact with a majority; null while it has"}
        faults_left: {type: integer, description: "How many more nodes may fail before the cluster loses its majority"}
        node: {type: string}
        leader: {type: [string, "null"]}
        index: {type: integer}
        cluster_id: {type: string}
        insecure: {type: boolean}
        removed: {type: boolean, description: "Whether this node has left the cluster in a change of members"}
        member_change: {$ref: "#/components/schemas/MemberChange"}
        term: {type: integer}
        elections:
          type: array
          description: The latest ten terms with a leader in the histories of the members that respond, the newest first
          items:
            type: object
            required: [term, leader, at_ms]
            properties:
              term: {type: integer}
              leader: {type: string}
              at_ms: {type: [integer, "null"], description: "Milliseconds since 1970; null if every member that answers was absent then"}
            additionalProperties: false
        license:
          type: [object, "null"]
          description: Null before the first license
          required: [id, status, valid_until, grace_until, is_renewed]
          properties:
            id: {type: string}
            status: {type: string, description: "As its issuer has last reported it, such as `active` or `denied`"}
            valid_until: {type: integer, description: Seconds since 1970}
            grace_until: {type: integer, description: "When calls to outside systems stop, in seconds since 1970; 0 after a denial"}
            has_end: {type: boolean, description: "False if it does not expire. Both times are then in the year 9999"}
            is_renewed: {type: boolean, description: Whether a license authority renews it}
          additionalProperties: false
        traffic:
          type: object
          description: Totals of this node since its start
          required: [at, applied, accepted, seconds]
          properties:
            at: {type: number, description: "When these totals were read, in seconds on this node's clock"}
            applied: {type: integer, description: Transitions applied}
            accepted: {type: integer, description: Accepted proposals that this node received}
            seconds: {type: number, description: "The total time that those proposals took"}
          additionalProperties: false
        checkpoint: {$ref: "#/components/schemas/Health/properties/checkpoint"}
        halted: {$ref: "#/components/schemas/Health/properties/halted"}
        members:
          type: array
          items: &member
            type: object
            required: [id, reachable, lag, agrees, role, term, commit_index, applied_index, cluster_hash, certificate_until, version, trouble]
            properties:
              id: {type: string}
              reachable: {type: boolean}
              lag: {type: [integer, "null"], description: Committed entries that it has not applied; null if it sent no report}
              agrees: {type: [boolean, "null"], description: "Whether its state matches that of most nodes at the same index. It is null if no other node is at that index"}
              role: {enum: [follower, candidate, leader, unknown]}
              term: {type: integer}
              commit_index: {type: integer}
              applied_index: {type: integer}
              cluster_hash: {type: [string, "null"]}
              certificate_until: {type: [integer, "null"], description: Seconds since 1970}
              caller_certificate_until: {type: [integer, "null"], description: "The same for the certificate that it shows to callers; null without TLS"}
              accepted: {type: [integer, "null"], description: "As in `traffic`, for this member; null if it does not say"}
              accepted_seconds: {type: [number, "null"], description: "The total time that those proposals took"}
              running_s: {type: [integer, "null"], description: "Seconds since its process started; null if it does not say"}
              version: {type: string}
              trust:
                type: [object, "null"]
                description: The certificate authorities that the node trusts for other nodes, and the one that issued its own certificate. Each is named by a hash of its key
                required: [authorities, issuer]
                properties:
                  authorities: {type: array, items: {type: string}}
                  issuer: {type: [string, "null"]}
                additionalProperties: false
              trouble: {type: [string, "null"], description: "The problem that the node reports, or why it does not respond"}
              cleanup:
                type: [object, "null"]
                description: "How far the node is with deleting its older copies after an erasure; null if it sent no report. It is done with an erasure once `cleaned` has reached that index"
                required: [erased_at, cleaned, stage, error]
                properties:
                  erased_at: {type: integer, description: "The log index of the newest erasure that it has applied; 0 for none"}
                  cleaned: {type: integer, description: "The log index of the last erasure after which it has cleaned up"}
                  stage: {type: string, description: "A readable description of what it is doing"}
                  error: {type: [string, "null"], description: "Why the last attempt has failed; the node keeps trying"}
                  needs_free_bytes: {type: [integer, "null"], description: "While it waits for disk space, how much must be free"}
                additionalProperties: false
            additionalProperties: false
        joining:
          type: array
          description: The nodes that a change of members is adding. They have the data, but no vote yet
          items: *member
      additionalProperties: false

    Condition:
      enum: [running, degraded, held, closed, erased]
      description: "A degraded project goes on, in its license's grace period or with an unhealthy environment. A held one is paused, quarantined, in recovery or without a license"

    WaitingFor:
      description: "What the project waits for, beginning with any holds"
      type: array
      items:
        type: object
        required: [what, who, step, remedies, opens_in_ms]
        properties:
          what: {type: string, description: "Text for people"}
          who: {enum: [operator, admin, policy signer, agents, members, electors, helper, leader, provisioner, clock]}
          on_runner: {type: boolean, description: "True if `who` is `helper`, and the project's runner does that part"}
          step: {type: [string, "null"], description: "The transition that ends the wait"}
          opens_in_ms: {type: [integer, "null"], description: "While the window of that transition is closed, the time until it opens"}
          remedies:
            type: array
            items: {type: object, required: [purpose, command], properties: {purpose: {type: string}, command: {type: string}}, additionalProperties: false}
        additionalProperties: false

    CouncilTasks:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, tasks, total, removed]
          properties:
            project: {type: string}
            total: {type: integer}
            removed: {type: integer, description: "The number of tasks that were removed after the retention period"}
            tasks:
              type: array
              items:
                type: object
                required: [id, title, cycle, stage, agent, result, evidence, verdicts, rejections, result_id, part_hash, can_be_judged]
                properties:
                  id: {type: string, description: "If a later plan has used the id again, it ends in `@` and the cycle"}
                  title: {type: string}
                  cycle: {type: integer}
                  stage: {enum: [in review, rejected, claimed, open, done, accepted, delivered, plan dropped]}
                  agent: {type: string}
                  result: {type: string}
                  evidence: {type: string}
                  verdicts:
                    type: array
                    items: {type: object, required: [by, verdict, reason], properties: {by: {type: string}, verdict: {enum: [approve, reject]}, reason: {type: string}}, additionalProperties: false}
                  rejections: {type: array, items: {type: string}, description: "The reasons for which earlier results were rejected"}
                  result_id: {type: string, description: "It changes whenever the task gets or loses a result"}
                  part_hash: {type: string, description: "The `current_state_hash` for a step about this task"}
                  can_be_judged: {type: boolean, description: "Whether its plan is in REVIEW"}
                additionalProperties: false

    NextSteps:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, seq, boxes, last, steps]
          properties:
            project: {type: string}
            condition: {$ref: "#/components/schemas/Condition"}
            waiting_for: {$ref: "#/components/schemas/WaitingFor"}
            seq: {type: integer}
            first_seq: {type: integer, description: "The oldest record that is kept"}
            boxes:
              description: "The statechart's groups of regions, as the web page draws them. It is empty for `@cluster`"
              type: array
              items:
                type: object
                required: [name, is_hold, is_active, regions]
                properties:
                  name: {type: string}
                  is_hold: {type: boolean, description: "Whether these regions can put the project on hold, as a pause or a quarantine does"}
                  is_active: {type: boolean}
                  regions:
                    type: array
                    items:
                      type: object
                      required: [name, title, phases, phase, holds]
                      properties:
                        name: {type: string}
                        title: {type: string}
                        phases: {type: array, items: {type: string}}
                        phase: {type: [string, "null"], description: "The current phase. It is null while the region is not active"}
                        holds: {type: array, items: {type: string}, description: Phases that block other regions}
                      additionalProperties: false
                additionalProperties: false
            last:
              type: [object, "null"]
              required: [transition, region, source, target, signer, timestamp]
              properties:
                transition: {type: string}
                region: {type: string}
                source: {type: [string, "null"], description: "The phase before the transition. It is null if there are several possibilities"}
                target: {type: string}
                signer: {type: string}
                timestamp: {type: integer, description: Microseconds since 1970}
              additionalProperties: false
            steps:
              type: array
              items:
                type: object
                required: [transition, region, why, targets, by, inputs, is_open, held, guards]
                properties:
                  transition: {type: string}
                  region: {type: string}
                  why: {type: string}
                  targets: {type: array, items: {type: string}, description: The phases it may lead to}
                  by: {type: array, items: {type: string}, description: The roles that may sign it}
                  inputs: {type: array, items: {type: string}, description: The names of its inputs}
                  is_open: {type: boolean, description: "Whether the current state allows the transition"}
                  held: {type: array, items: {type: string}, description: Holds and phases that prevent it}
                  guards:
                    type: array
                    items:
                      type: object
                      required: [name, ok, reasons]
                      properties:
                        name: {type: string, description: "The guard's name, or `hold` for a hold that some proposals pass"}
                        ok: {type: [boolean, "null"], description: "Whether the guard passes. It is null if that depends on the proposal's inputs or signer"}
                        reasons: {type: array, items: {type: string}}
                        shown_reasons: {type: array, items: {type: string}, description: The reasons in the words of the manual}
                      additionalProperties: false
                additionalProperties: false

    BoardPart:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, version, hlc_last, rules, tasks]
          properties:
            project: {type: string}
            version: {type: string, description: "The hash of the region Tasks, or `unused` before its first step"}
            hlc_last: {type: string}
            rules:
              description: "As `Tasks.Rules` in `/state`"
              type: object
              properties:
                Delivery: {$ref: "#/components/schemas/Delivery"}
            queue: {type: object, description: "As `Tasks.Queue` in `/state`"}
            hold: {enum: [quarantined, paused, license_expired], description: "Only while the project is on hold. Agents must then stop, and in a quarantine push nothing"}
            policy_hash: {type: string, description: "The hash of this node's policy for secrets. Read `/policy` when it changes"}
            council: {type: object, description: "Only if a council works on the board: its `phase`, `cycle`, `plan`, `seats` and the `openings` of its windows, at the node's time `now_ms`. `version` does not cover it"}
            tasks:
              description: "The tasks by id, in the form of `Tasks.Entries` in `/state`. The value is null for a task that is in the caller's version but not in this one"
              type: object
              additionalProperties:
                type: [object, "null"]
                properties:
                  PullRequest: {$ref: "#/components/schemas/PullRequest"}
                  Handled: {$ref: "#/components/schemas/Handled"}

    BoardChanges:
      allOf:
        - {$ref: "#/components/schemas/BoardPart"}
        - type: object
          required: [whole]
          properties:
            whole: {type: boolean, description: "If true, this is the whole board, and replaces the caller's copy. If false, `tasks` has only the changed tasks, and `queue` is present only if it has changed"}

    BoardExcerpt:
      allOf:
        - {$ref: "#/components/schemas/BoardPart"}
        - type: object
          required: [shown, counts, finished, queue]
          properties:
            shown: {type: array, items: {type: string}, description: "The ids of the requested tasks. `tasks` also has the tasks named in their `After` and `FailsWith`. If a requested task has had a merge conflict, `tasks` also has every other unfinished task that has had one"}
            seen: {type: object, additionalProperties: {type: string}, description: "The mark of each task that the parameter `tasks` names. A step that sends it as `seen` is refused if its subject has changed"}
            rules_seen: {type: string, description: "The mark of the pause and the budgets, for `AGENTS_RESUMED` and `BUDGETS_SET`"}
            counts: {type: object, additionalProperties: {type: integer}, description: "The number of tasks in each state, on the whole board"}
            finished: {type: integer, description: "How many tasks of the whole board are merged, dropped, or accepted without a commit"}
            removed: {type: integer, description: "How many of those were removed after the retention period. They are not in `counts`, and are shown only if `tasks` names them"}

    Tasks:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, board, counts, tasks]
          properties:
            project: {type: string}
            board: {type: boolean, description: "If true, the tasks are on the project's board. If false, they belong to the plan of its council"}
            counts: {type: object, additionalProperties: {type: integer}}
            removed: {type: integer, description: "How many finished tasks were removed after the retention period. They are neither in `counts` nor listed"}
            tasks:
              description: "Tasks that need attention come first. Tasks of a board are listed without their text, and with the tasks that they wait for in `WaitsFor`"
              type: array
              items:
                type: object
                required: [id, Title, State, Owner]
                properties:
                  id: {type: string}
                  Title: {type: string}
                  State: {enum: [CLAIMED, OPEN, DONE, ACCEPTED, MERGED, STUCK, DROPPED], description: "A STUCK task waits for a person. It has reached its retry limit, or `Wait` gives another reason"}
                  Owner: {type: string}
                  WaitsFor: {type: array, items: {type: string}}
                  CheckStatus: {enum: [checked, flaky, unchecked, merged at the forge], description: "Only for a merged task. `flaky` means that the check failed and then passed on the same files. `merged at the forge` means that a forge merged its pull request"}
                  Wait:
                    description: Why an open or stuck task waits, other than for its dependencies or because it failed
                    type: object
                    required: [Outcome, Reason, UntilMerges, UntilMs]
                    properties:
                      Outcome: {type: string, description: "blocked, question, unavailable, conflict, budget (it is spent), stopped (by a person) or declined (its pull request was closed)"}
                      Reason: {type: string, description: "The reason, or the question"}
                      UntilMerges: {type: integer, description: A blocked task is tried again once this many tasks are finished}
                      UntilMs: {type: integer, description: "When an unavailable agent expects to work again; 0 if it did not say"}
                  Attempts: {type: array, items: {$ref: "#/components/schemas/Attempt"}, description: "The latest 16 attempts and reviews, newest last"}
                  Answers: {type: array, items: {type: object, required: [Question, Answer], properties: {Question: {type: string}, Answer: {type: string}}}}
                  Authors: {type: object, additionalProperties: {type: integer}, description: "Who may have written part of the work, each with the number of their first attempt"}
                  Holds: {type: array, items: {type: string}, description: Why only an operator may approve the submission}
                  Remarks: {type: array, items: {type: string}, description: What a reviewer should look at}
                  Unpushed:
                    description: Only the worker's machine has the submission. It counts while the task is DONE or ACCEPTED
                    type: object
                    required: [Machine, Cause, Reason, SinceMs, Allowed]
                    properties:
                      Machine: {type: string, description: The host and the folder of the repository}
                      Cause: {type: string, description: "withheld (a likely secret, or a protected CI file) or refused (by the remote)"}
                      Reason: {type: string, description: "The findings, or the remote's words"}
                      SinceMs: {type: integer}
                      Allowed: {type: boolean, description: An operator has allowed the push}
                  PullRequest: {$ref: "#/components/schemas/PullRequest"}
                  Handled: {$ref: "#/components/schemas/Handled"}

    Delivery:
      description: If the rules have this field, accepted work is delivered as pull requests, and only the forge merges it
      type: object
      required: [Forge, Reopens]
      properties:
        Forge: {type: string, description: "The forge's API: github, gitlab or gitea. Forgejo counts as gitea"}
        Reopens: {type: boolean, description: "If true, closing a pull request reopens its task and counts as a failed attempt. If false, the task waits for a person"}
        Stacks: {type: boolean, description: "If true, a task may begin once the tasks before it are in open pull requests"}

    PullRequest:
      description: The task's latest pull request. The field is absent until the task has had one
      type: object
      required: [Number, Url, Commit, State]
      properties:
        Number: {type: integer, minimum: 1}
        Url: {type: string}
        Commit: {type: string, description: The submitted commit that was last delivered to the pull request}
        State: {title: Status, enum: [open, merged, closed]}
        Content:
          description: The commits that were made for the submission. Without it, the pull request has the submitted commit itself
          type: object
          required: [Base, Head, Dependencies]
          properties:
            Base: {type: string, description: "The commit after which the task's own change begins"}
            Head: {type: string, description: "The commit with which that change ends"}
            Dependencies:
              description: The unmerged tasks that it builds on, each with the submission that it includes, or null
              type: array
              items: {type: object, properties: {Task: {type: string}, Commit: {type: [string, "null"]}}}
        Stackable: {type: boolean, description: "If true, other tasks may begin on top of it"}
        Altered: {type: boolean, description: "If true, people have changed the work before they merged it"}

    Handled:
      description: The comments, reviews and other events at the forge that were acted on for the task. Each takes effect only once
      type: object
      required: [Latest, BeforeMs]
      properties:
        Latest: {type: object, additionalProperties: {type: integer}, description: "The latest 200 events by id, each with its time on the forge's clock, in milliseconds since 1970"}
        BeforeMs: {type: integer, description: Every event from before this time also counts as handled}

    Attempt:
      description: One finished run of one agent on one task. Later releases may add outcomes and causes
      type: object
      required: [Number, Role, Agent, Owner, Outcome, StartedMs, EndedMs, Cause, Reason, Base, Merges, Usage, Transcript]
      properties:
        Number: {type: integer, description: "Which claim of the task this was. A review has the number of the attempt that it reviewed"}
        Role: {type: string, description: work or review}
        Agent: {type: string}
        Owner: {type: string}
        Outcome: {type: string, description: "submitted, failed, blocked, question, unavailable, interrupted or conflict"}
        StartedMs: {type: integer}
        EndedMs: {type: integer}
        Cause: {type: string, description: "login, limit, outage, machine, unknown, stopped, sleep or lease; empty if there is none"}
        Reason: {type: string}
        Base: {type: string, description: "The commit on which the attempt began"}
        Merges: {type: integer, description: "How many tasks of the board were finished when the attempt began"}
        Usage:
          description: "The usage that the agent reported, with null for unknown values. InputTokens includes CachedTokens"
          type: object
          properties:
            InputTokens: {type: [integer, "null"]}
            OutputTokens: {type: [integer, "null"]}
            CachedTokens: {type: [integer, "null"]}
            CostMicros: {type: [integer, "null"], description: Millionths of a US dollar}
        Transcript: {type: string, description: "The hash of the agent's output. The output itself stays on the agent's machine"}

    Rollout:
      type: object
      required: [replaces, routes, bypass_until_ms, halted, plan, lacks, comparison, calls, untold, age_s]
      properties:
        replaces: {type: [string, "null"], description: "The URL of the WHOOSH that this cluster replaces"}
        routes:
          type: object
          description: "For each part, who answers: `legacy` (WHOOSH), `shadow` (WHOOSH, compared) or `swoosh`"
          additionalProperties: {enum: [legacy, shadow, swoosh]}
        bypass_until_ms: {type: integer, description: "Until when everything goes to WHOOSH, in milliseconds since 1970; 0: no bypass"}
        halted:
          type: [object, "null"]
          description: "The limit of the rollout plan that was exceeded. It is null unless the rollout is halted"
          properties: {sign: {type: string}, value: {type: string}, source: {type: string}}
        plan: {type: [object, "null"], description: "The current rollout plan"}
        lacks:
          type: object
          description: "For each part, the conditions that are not yet met for a switch"
          additionalProperties: {type: array, items: {type: string}}
        comparison: {$ref: "#/components/schemas/Shadow"}
        calls:
          type: object
          description: The calls of WHOOSH's routes on this node since its start
          properties:
            answered: {type: integer}
            failed: {type: integer}
            p99_ms: {type: integer}
            nodes: {type: array, items: {type: string}, description: "The nodes that have `whoosh.legacy_url`"}
            missing: {type: array, items: {type: string}, description: The nodes that did not answer}
        task_statuses: {type: object, additionalProperties: {type: string}, description: "What WHOOSH's own statuses mean, from `whoosh.task_statuses`"}
        untold: {type: integer, description: "How many changes WHOOSH may have missed, summed over all nodes"}
        left_to_whoosh: {type: integer, description: "How many calls of switched parts only WHOOSH could answer, summed over all nodes"}
        age_s: {type: [number, "null"], description: "The age of this report in seconds. It is null while the node catches up"}
      additionalProperties: false
    Shadow:
      type: object
      required: [council, ingestion, execution]
      properties:
        council: {$ref: "#/components/schemas/ShadowPart"}
        ingestion: {$ref: "#/components/schemas/ShadowPart"}
        execution: {$ref: "#/components/schemas/ShadowPart"}
      additionalProperties: false

    ShadowReport:
      type: object
      required: [summary, counts, examples, unmapped, gap, gap_ms]
      properties:
        summary: {$ref: "#/components/schemas/Shadow"}
        counts:
          type: object
          description: For each field, how many differences of each kind were found
          additionalProperties: {type: object, additionalProperties: {type: integer}}
        examples:
          type: array
          description: The newest differences
          items:
            type: object
            required: [project, part, field, item, kind, here, there, cause, at_ms]
            properties:
              project: {type: string}
              part: {enum: [council, ingestion, execution]}
              field: {type: string}
              item: {type: string, description: "The entry of a map or list, or empty"}
              kind: {enum: [missing_here, missing_there, other_value]}
              here: {type: string, description: "SWOOSH's value"}
              there: {type: string, description: "WHOOSH's value"}
              cause: {type: string, description: "What SWOOSH refused, and why"}
              at_ms: {type: integer}
            additionalProperties: false
        unmapped:
          type: object
          description: Requests that cannot be compared, by cause
          additionalProperties:
            type: object
            required: [count, request, at_ms]
            properties:
              count: {type: integer}
              request: {type: string}
              at_ms: {type: integer}
            additionalProperties: false
        gap: {type: string, description: Why the comparison was incomplete the last time}
        gap_ms: {type: integer}
        skipped: {type: integer, description: "How many requests and mismatches could not be judged, because a fault has lost a copy"}
        first_event_ms: {type: integer}
      additionalProperties: false

    ShadowPart:
      type: object
      required: [compared, differences, clean_since_ms, last_event_ms, incomplete]
      properties:
        compared: {type: integer, description: How many events were compared}
        differences: {type: integer}
        clean_since_ms: {type: integer, description: "Since when there was no difference and no gap, in milliseconds since 1970; 0: never"}
        last_event_ms: {type: integer, description: "When the newest event arrived; 0: never"}
        differed_ms: {type: integer, description: "When the newest difference was found; 0: never"}
        incomplete: {type: boolean, description: "Events were lost, or WHOOSH could not be read"}
      additionalProperties: false

    Windows:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, source, window_id, active_window_id, classes]
          properties:
            project: {type: string}
            pressure_percent: {type: integer, description: "By how much the tide lengthens Retry-After now"}
            source: {enum: [backbeat, tidal, always_open]}
            window_id: {type: [string, "null"], description: "The current window. It is null if it is unknown, or if callers may choose any"}
            active_window_id: {type: string, description: "The window of the project's last work, or empty"}
            classes:
              type: object
              required: [plan, work, review, reverb]
              additionalProperties:
                type: object
                required: [open, window_id, reason, opens_in_ms]
                properties:
                  open: {type: boolean}
                  window_id: {type: [string, "null"], description: "The `window_id` that a proposal of this class needs; null: any"}
                  reason: {type: string}
                  opens_in_ms: {type: [integer, "null"], description: 0 if it is open; null if unknown}
                additionalProperties: false

    Records:
      allOf:
        - {$ref: "#/components/schemas/Provenance"}
        - type: object
          required: [project, records, next]
          properties:
            project: {type: string}
            records: {type: array, items: {type: object}}
            next: {type: [integer, "null"], description: "The value of `from` that gets the next page"}
            first_seq: {type: integer, description: "The oldest record that is kept; 1 unless records were removed"}

    Done:
      type: object
      required: [success, node, leader]
      properties:
        success: {const: true}
        node: {type: string}
        leader: {type: [string, "null"]}
      additionalProperties: false

    Backlog:
      type: object
      required: [backlog, oldest_s, delivered, failed, refused, blocked]
      properties: &backlog
        backlog: {type: integer, description: Records that the sink does not have yet}
        oldest_s: {type: number, description: "The age in seconds of the oldest waiting record that is not blocked, or 0"}
        delivered: {type: integer, description: Records that the sink accepted since this node started}
        failed: {type: integer, description: Failed attempts since this node started}
        refused: {type: integer, description: Projects that wait because the sink refuses a record}
        blocked: {type: integer, description: "Projects whose records may not be sent, usually because the license does not allow it"}
      additionalProperties: false

    Outboxes:
      type: object
      required: [node, leader, outboxes]
      properties:
        node: {type: string}
        leader: {type: [string, "null"]}
        outboxes:
          type: [object, "null"]
          description: "The outboxes by name, `bubble` or `slurp`. It is null if this node is not the leader"
          additionalProperties:
            type: object
            required: [sink, trouble, backlog, oldest_s, delivered, failed, refused, blocked, held, passed_over]
            properties:
              sink: {type: string, description: A URL or a path}
              trouble: {type: [string, "null"], description: "A problem with the sink, or with the connection to it"}
              <<: *backlog
              held:
                type: array
                description: "The first few projects whose records are held back"
                items:
                  type: object
                  required: [project, seq, why, reason]
                  properties:
                    project: {type: string}
                    seq: {type: integer, description: "The number of the record that holds the project back"}
                    why: {enum: [refused, blocked], description: "`refused` by the sink, or `blocked`, usually by the license"}
                    reason: {type: string}
                  additionalProperties: false
              passed_over:
                type: array
                description: "The first few records that an admin has skipped"
                items:
                  type: object
                  required: [outbox, project, seq, by, reason]
                  properties:
                    outbox: {type: string}
                    project: {type: string}
                    seq: {type: integer}
                    by: {type: string, description: "The admin who skipped the record"}
                    reason: {type: string, description: The sink's answer}
                  additionalProperties: false
            additionalProperties: false
      additionalProperties: false

    Snapshots:
      type: object
      required: [node, snapshots]
      properties:
        node: {type: string}
        snapshots:
          type: array
          items:
            type: object
            description: "The log position of a snapshot, and its checksums"
            required: [lastAppliedIndex, term, lastAppliedHLC, stamp, cluster_hash, chart_hash, format]
            properties:
              lastAppliedIndex: {type: integer}
              term: {type: integer}
              lastAppliedHLC: {$ref: "#/components/schemas/HLC"}
              stamp: {type: integer}
              cluster_hash: {$ref: "#/components/schemas/Hash"}
              chart_hash: {$ref: "#/components/schemas/Hash"}
              format: {type: integer}
            additionalProperties: false
      additionalProperties: false

    Health:
      type: object
      required: [status, reason, missing, node, consensus, log, installs, lastSnapshotHLC, walLag, licensed, quarantined, degraded, recovering, hlc_last, state_hash, cluster_hash, checkpoint, halted, scrub, suspended, policy, outbound, breakers, providers, outboxes, cluster_id, version, chart_hash, charts, insecure, certificate_until]
      properties:
        status: {enum: [healthy, degraded, cold, no_leader, diverged]}
        reason: {type: [string, "null"], description: "A problem of this node, such as a slow or full disk, or null"}
        missing: {type: array, items: {type: string}, description: "What the node still needs to become ready"}
        node: {type: string}
        consensus:
          type: object
          required: [role, leader, term, commit_index, last_applied, quorum, faults_left, clock_ok, clock_trouble, clock_ms, log_ahead_ms, peers]
          properties:
            role: {enum: [follower, candidate, leader]}
            leader: {type: [string, "null"]}
            term: {type: integer}
            commit_index: {type: integer}
            last_applied: {type: integer}
            quorum: {type: boolean, description: The node is in contact with a majority}
            faults_left: {type: integer, description: "How many more nodes may fail before the cluster loses its majority"}
            clock_ok: {type: boolean}
            clock_trouble: {type: [string, "null"], description: "Why this node does not trust its clock, or null"}
            clock_ms: {type: integer, description: "The node's clock, in milliseconds since 1970"}
            log_ahead_ms: {type: integer, description: How far the newest log entry is ahead of this clock}
            peers:
              type: array
              items:
                type: object
                required: [id, reachable, match_index, lag, last_contact_ms, counts, rejoining, incarnation]
                properties:
                  id: {type: string}
                  reachable: {type: boolean}
                  match_index: {type: integer, description: As the leader sees it}
                  lag: {type: integer}
                  last_contact_ms: {type: [integer, "null"]}
                  counts: {type: boolean, description: "Whether the peer counts towards a majority, because it is connected and its store is the accepted one"}
                  rejoining: {type: boolean, description: 'Its store is new and not accepted yet (MEMBER_REJOINED)'}
                  incarnation: {type: [string, "null"], description: 'Id of its store'}
                additionalProperties: false
          additionalProperties: false
        log:
          type: object
          description: "The first and last index of the node's Raft log. Snapshots cover the earlier entries"
          required: [first_index, last_index]
          properties: {first_index: {type: integer}, last_index: {type: integer}}
          additionalProperties: false
        disk:
          type: object
          description: "What uses the node's disk, and when it will be full"
          required: [free_bytes, used_bytes, live_bytes, trend, bytes_per_day, full_in_s]
          properties:
            free_bytes: {type: integer}
            used_bytes:
              type: [object, "null"]
              description: "By part: records, keys, state, log, snapshots, history and other. Each file counts once. Null until it is measured"
              additionalProperties: {type: integer}
            live_bytes: {type: [integer, "null"], description: "An estimate of the store's size without deleted and overwritten rows"}
            trend: {enum: [unknown, not_growing, growing], description: "Unknown for 15 minutes after a start, or after much space was freed"}
            bytes_per_day: {type: [integer, "null"], description: "How fast the free space shrinks; null while the trend is unknown"}
            full_in_s: {type: [integer, "null"], description: "Seconds until the node refuses proposals for lack of space; null unless the trend is `growing`"}
          additionalProperties: false
        removed: {type: boolean, description: "Whether this node has left the cluster in a change of members"}
        member_change: {$ref: "#/components/schemas/MemberChange"}
        installs:
          type: object
          description: Transfers of snapshots between members
          required: [here, lent, waited_for]
          properties:
            here:
              description: The snapshot that this node fetches
              type: [object, "null"]
              required: [donor, index, received, size]
              properties: {donor: {type: string}, index: {type: integer}, received: {type: integer}, size: {type: integer}}
              additionalProperties: false
            lent:
              description: The snapshot that a peer fetches from this node
              type: [object, "null"]
              required: [peer, index]
              properties: {peer: {type: string}, index: {type: integer}}
              additionalProperties: false
            waited_for:
              type: object
              description: "For each peer that is installing a snapshot, the index from which this node keeps the log for it"
              additionalProperties: {type: integer}
          additionalProperties: false
        empty_disk: {$ref: "#/components/schemas/EmptyDisk"}
        bootstrap: {type: [string, "null"], description: "The hash of the bootstrap that began this store's cluster, or null. Stores whose hashes differ never link"}
        lastSnapshotHLC: {type: [string, "null"]}
        walLag: {type: integer}
        licensed: {type: [boolean, "null"]}
        quarantined: {type: [boolean, "null"]}
        degraded: {type: [boolean, "null"]}
        recovering: {type: [boolean, "null"]}
        condition: {oneOf: [{$ref: "#/components/schemas/Condition"}, {type: "null"}]}
        waiting_for:
          description: "It is null if there is no such project, or if this node's other reads need a token"
          oneOf: [{$ref: "#/components/schemas/WaitingFor"}, {type: "null"}]
        hlc_last: {type: [string, "null"]}
        state_hash: {type: [string, "null"]}
        cluster_hash: {type: [string, "null"]}
        checkpoint:
          description: The last state on which a majority agreed; null before the first
          type: [object, "null"]
          required: [index, cluster_hash, nodes, age_s]
          properties:
            index: {type: integer}
            cluster_hash: {type: string}
            nodes: {type: array, items: {type: string}}
            age_s: {type: number}
          additionalProperties: false
        halted: {type: [string, "null"], description: "The reason, while no majority agrees on the state. The cluster then accepts no proposals"}
        scrub:
          description: "The progress of the background check of all stored data, since this node started"
          type: object
          required: [passes, steps, steps_last_pass, reading, age_s, period_s]
          properties:
            passes: {type: integer}
            steps: {type: integer, description: Rows and records read in the present pass}
            steps_last_pass: {type: integer}
            reading: {type: string, description: The rows or the project that is being read}
            age_s: {type: [number, "null"], description: Seconds since the last complete pass}
            period_s: {type: number}
          additionalProperties: false
        suspended: {type: [string, "null"], description: "The reason, while this node stores entries and votes but decides no proposals"}
        caller_certificate_until: {type: [integer, "null"], description: "When the certificate for callers expires, in seconds since 1970; null without TLS"}
        license_until: {type: [integer, "null"], description: "When the license ends, in seconds since 1970; null if it has no end, or an authority renews it"}
        backup:
          type: object
          description: "The cluster's last backup that was stored and verified (BACKUP_FINISHED)"
          required: [state, age_s]
          properties:
            state: {enum: [finished, never, unknown], description: "Unknown before statechart 9"}
            age_s: {type: integer, description: "Its age in seconds. With `never`, the cluster's age. With `unknown`, the time since this node started or sent a backup"}
            failure:
              type: object
              description: "Only if a later backup has failed (BACKUP_FAILED)"
              required: [reason, age_s]
              properties:
                reason: {type: string, description: "The error, if the caller may read all projects"}
                age_s: {type: integer, description: "How many seconds ago it was reported"}
              additionalProperties: false
          additionalProperties: false
        work: {$ref: "#/components/schemas/WorkVerdict"}
        problems:
          type: array
          description: "The problems that this node knows of, with the codes that `GET /members/events` gives them"
          items:
            type: object
            required: [code, node, subject]
            properties:
              code: {type: string}
              node: {type: [string, "null"], description: Null for the whole cluster}
              subject: {type: [string, "null"]}
            additionalProperties: false
        near_limits:
          type: array
          description: "The limits that never free up, and of which at least 80% is used"
          items:
            type: object
            required: [name, used, limit, signer]
            properties:
              name: {type: string, description: "`identities` or `projects_per_signer`"}
              used: {type: integer}
              limit: {type: integer}
              signer: {type: [string, "null"], description: "Who has created these projects; null unless the caller may read all projects"}
            additionalProperties: false
        settings_compared:
          type: object
          description: "The connected members that have compared their settings with this node's, each with the settings that differ, including those for TLS and host names"
          additionalProperties: {type: array, items: {type: string}}
        settings_differ:
          type: object
          description: "The settings that must be equal on all nodes and are not, each with the connected members that have another value than this node"
          additionalProperties: {type: array, items: {type: string}}
        policy:
          type: object
          description: The policy that this node applies to requests
          required: [version, hash, leader, agrees]
          properties:
            version: {type: string}
            hash: {type: string}
            leader:
              type: [object, "null"]
              description: "The leader's policy, as the log records it, or null"
              required: [version, hash]
              properties:
                version: {type: string}
                hash: {type: string}
              additionalProperties: false
            agrees: {type: boolean, description: False while this node's policy differs from the leader's}
          additionalProperties: false
        outbound: {type: string, description: "`open`, or the reason why calls to outside systems are not allowed"}
        breakers:
          type: object
          description: "Open circuit breakers, which are outside addresses that are not called for a while after repeated failures"
          additionalProperties: {type: string}
        providers:
          type: [object, "null"]
          description: "Only on the leader. For each outside system, its current problem or null"
          additionalProperties: {type: [string, "null"]}
        outboxes:
          type: [object, "null"]
          description: "Only on the leader. The backlog of each configured sink"
          additionalProperties: {$ref: "#/components/schemas/Backlog"}
        archive: {type: boolean, description: "Whether this node's configuration names an archive"}
        started_ms: {type: integer, description: "When this process has started, in milliseconds since 1970"}
        slow:
          type: array
          description: This node's slow parts, each with its usual delay. Only a link has a peer.
          items:
            type: object
            required: [part, seconds]
            properties: {part: {type: string, enum: [disk, link, processor]}, seconds: {type: number}, peer: {type: string}}
            additionalProperties: false
        time_gaps:
          type: array
          description: The parts of the log's time that no leader has observed, and no admin has accepted (docs/operations.md#retention)
          items:
            type: object
            required: [start_ms, end_ms]
            properties: {start_ms: {type: integer}, end_ms: {type: integer}}
            additionalProperties: false
        cluster_id: {type: string}
        version: {type: string}
        chart_hash: {type: string, description: "The hash of the active statechart"}
        charts: {type: array, items: {$ref: "#/components/schemas/Hash"}, description: "The hashes of all statecharts that this node knows"}
        insecure: {type: boolean}
        readers:
          type: object
          description: Who can read projects and tasks on this node
          required: [state, whoosh]
          properties:
            state: {enum: [anybody, token], description: "Through /state and SWOOSH's other reads"}
            whoosh: {enum: [anybody, token, nobody], description: "Through WHOOSH's routes"}
          additionalProperties: false
        certificate_until: {type: [integer, "null"], description: "When this node's certificate expires, in seconds since 1970"}
      additionalProperties: false

    # --- `make docs` generates all that follows from the nodes' types. Do not edit it. ---
    RoleDescriptionInput:
      description: "Describes a role to agents: its display name, its purpose, and the skills that it needs."
      type: "object"
      required: ["role"]
      properties:
        "role": {"type": "string", "minLength": 1, "maxLength": 128, "description": "One of the required or optional roles in the same inputs."}
        "display_name": {"type": "string", "maxLength": 4096, "description": "A name of your choice for people to read. Empty means none."}
        "description": {"type": "string", "maxLength": 4096, "description": "What the role is for, as free text. Empty means none."}
        "skills": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 64, "description": "The skills that the role needs, in words of your choice. No guard checks that a claimant has them."}
      additionalProperties: false

    CouncilFormationWithDescriptionsInput:
      description: "Tells the cluster to form a project's council, and describes the project and its roles to the agents."
      type: "object"
      properties:
        "optional_roles": {"type": "array", "items": {"type": "string"}, "maxItems": 64, "description": "Further roles of your choice that may stay unclaimed, each 1 to 128 printable ASCII characters without spaces. Together with the required roles, there may be 64, all distinct."}
        "until_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "When the cluster should stop asking agents to claim roles, in milliseconds since 1970. 0 means never."}
        "project_name": {"type": "string", "maxLength": 4096, "description": "A display name of your choice for the project, which the cluster sends to agents. Empty means none."}
        "descriptions": {"type": "array", "items": {"$ref": "#/components/schemas/RoleDescriptionInput"}, "maxItems": 64, "description": "Your descriptions of required or optional roles, at most one for each. The cluster sends them to agents."}
      additionalProperties: false

    ProjectCreatedInputs:
      description: "Says what the project is for, where its code lives, which roles it needs, and whether the cluster fills them."
      type: "object"
      required: ["brief"]
      properties:
        "brief": {"type": "string", "minLength": 1, "maxLength": 65536, "description": "What the project is for, as free text."}
        "repository": {"type": "string", "maxLength": 512, "description": "The address of your git repository. Empty means none."}
        "planned_roles": {"type": "array", "items": {"type": "string"}, "maxItems": 64, "description": "The distinct roles that the council needs, chosen freely: each 1 to 128 printable ASCII characters without spaces. `formation` requires at least one."}
        "formation": {"anyOf": [{"$ref": "#/components/schemas/CouncilFormationWithDescriptionsInput"}, {"type": "null"}], "description": "Send this to have the cluster form the council by itself. With null, it does not."}
        "repository_id": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The forge's id for the repository, if you know it. The repository is then recognized under a new name too."}
      additionalProperties: false
      examples: [{"brief": "Draw maps from GeoJSON files.", "repository": "https://git.example.com/maps/atlas.git", "planned_roles": ["architect", "developer"]}]

    ProjectCreatedStep:
      description: "Creates a project, with its brief (what it is for), its repository and the roles that it needs. It is signed by the role proposer:any or operator or node or admin."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["PROJECT_CREATED"]}
        "inputs": {"$ref": "#/components/schemas/ProjectCreatedInputs"}

    ProjectClosedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The atlas is published."}]

    ProjectClosedStep:
      description: "An operator ends a project for good. Its resources are not removed, so run `swoosh worker provision --teardown` first. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["PROJECT_CLOSED"]}
        "inputs": {"$ref": "#/components/schemas/ProjectClosedInputs"}

    BootConfiguredInputs:
      description: "Gives the hash of the statechart that the caller expects."
      type: "object"
      required: ["chart_hash"]
      properties:
        "chart_hash": {"type": "string", "description": "The hash of the active statechart. Copy it from `Chart.ChartHash` in the state of `@cluster`."}
      additionalProperties: false
      examples: [{"chart_hash": "sha256-3f9a1c7eb2d04e8671c5a9f3e80b6d245a47f1c9c63e902b09d8b75aa41f2e6d"}]

    BootConfiguredStep:
      description: "Configures the project for the statechart that this cluster runs. The license check comes next. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BOOT_CONFIGURED", "CONFIG_OK"]}
        "inputs": {"$ref": "#/components/schemas/BootConfiguredInputs"}

    BootLicenseGrantedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    BootLicenseGrantedStep:
      description: "The license authority has reported an active license, so the project may begin. No other step leads from BOOT to work. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["BOOT_LICENSE_GRANTED", "LICENSE_GRANTED", "LICENSED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/BootLicenseGrantedInputs"}, {"type": "null"}]}

    BootLicenseFailedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The license was denied."}]

    BootLicenseFailedStep:
      description: "An operator ends a project that never ran, because its license was denied. A denial alone does not end a project. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BOOT_LICENSE_FAILED", "LICENSE_FAILED"]}
        "inputs": {"$ref": "#/components/schemas/BootLicenseFailedInputs"}

    LicenseRenewedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    LicenseRenewedStep:
      description: "A newer active license replaces the current one. All other regions keep their phases. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["LICENSE_RENEWED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/LicenseRenewedInputs"}, {"type": "null"}]}

    LicenseGraceInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    LicenseGraceStep:
      description: "The license authority cannot be reached, or limits our requests. Work continues for a grace period. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["LICENSE_GRACE"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/LicenseGraceInputs"}, {"type": "null"}]}

    LicenseExpiredInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    LicenseExpiredStep:
      description: "The grace period is over, or the license was denied. Work and outbound traffic stop, and other regions keep their phases. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["LICENSE_EXPIRED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/LicenseExpiredInputs"}, {"type": "null"}]}

    IngestionSourcesResolvedInputs:
      description: "Lists the addresses that the content comes from, in any order."
      type: "object"
      required: ["sources"]
      properties:
        "sources": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "minItems": 1, "maxItems": 256, "description": "The addresses of the content, in a form of your choice; duplicates are removed. SWOOSH's worker uses `git+REPOSITORY@COMMIT`."}
      additionalProperties: false
      examples: [{"sources": ["git+https://git.example.com/maps/atlas.git@4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b"]}]

    IngestionSourcesResolvedStep:
      description: "Records the sources from which the project's content will be fetched. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_SOURCES_RESOLVED", "SOURCES_RESOLVED"]}
        "inputs": {"$ref": "#/components/schemas/IngestionSourcesResolvedInputs"}

    IngestionFetchedInputs:
      description: "Names a version of the project's content by its hash."
      type: "object"
      required: ["content_hash"]
      properties:
        "content_hash": {"type": "string", "description": "The content's hash: `sha256-` and 64 lower-case hex digits. Compute it for `INGESTION_FETCHED` (docs/reference/hashes.md#content-hash), copy `Ingestion.Candidate` for `INGESTION_INDEXED`, and copy `Ingestion.ContentHash` for `ENVIRONMENT_HEALTHY`."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d"}]

    IngestionFetchedStep:
      description: "The content has been fetched. Its hash is recorded as the candidate for the next version. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_FETCHED", "BYTES_OK"]}
        "inputs": {"$ref": "#/components/schemas/IngestionFetchedInputs"}

    IngestionValidatedInputs:
      description: "Gives the result of each check of the fetched content, as {check: outcome}."
      type: "object"
      required: ["outcomes"]
      properties:
        "outcomes": {"type": "object", "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 128}, "minProperties": 1, "maxProperties": 128, "description": "Maps each check's name (1 to 128 printable ASCII characters without spaces) to its outcome, such as `ok`. You choose both, and no guard reads them."}
      additionalProperties: false
      examples: [{"outcomes": {"scan": "ok"}}]

    IngestionValidatedStep:
      description: "The fetched content is well formed, and does not violate the policy. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_VALIDATED", "SCHEMA_OK"]}
        "inputs": {"$ref": "#/components/schemas/IngestionValidatedInputs"}

    ReportedFindingState:
      description: "Describes a finding of a secret scanner, without the value that was found."
      type: "object"
      required: ["rule", "severity"]
      properties:
        "rule": {"type": "string", "description": "Your scanner's name for the rule that matched: 1 to 128 printable ASCII characters without spaces."}
        "severity": {"type": "string", "minLength": 1, "maxLength": 128, "description": "Your scanner's severity, such as `high`, `critical` or `quarantine`. Ignoring case, every word quarantines except `none`, `info`, `informational`, `note`, `negligible`, `low`, `minor`, `warning`, `moderate` and `medium`."}
        "location": {"type": "string", "maxLength": 512, "description": "Where the value was found, in a form of your choice, such as a file's path. Empty means unknown."}
        "value_hash": {"type": "string", "description": "A hash of the value, as `sha256-` and 64 lower-case hex digits; SWOOSH uses `H(\"secret\", value)` (docs/reference/hashes.md). If it is empty, `rule` and `location` identify the finding."}
        "principal": {"type": ["string", "null"], "minLength": 1, "maxLength": 200, "description": "The principal whose request contained the value, or null for a finding in content. `POLICY_FINDINGS_ADDED` and `POLICY_FINDINGS_APPROVED` ignore it."}
      additionalProperties: false

    IngestionRejectedInputs:
      description: "Lists the secret scanner's findings that breach the policy, and names the version of that policy."
      type: "object"
      required: ["rationale", "findings"]
      properties:
        "rationale": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the project is quarantined, as free text without the secret itself."}
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/ReportedFindingState"}, "minItems": 1, "maxItems": 64, "description": "Your scanner's findings. At least one must have a severity that quarantines and, unless it has a `principal`, be in neither `Policy.Released` nor `Policy.Allowed`."}
        "policy_version": {"type": "string", "maxLength": 128, "description": "The version of the policy that your scanner applied. Empty keeps `Policy.PolicyVersion`."}
      additionalProperties: false
      examples: [{"rationale": "The content has a private key.", "findings": [{"rule": "private-key", "severity": "critical", "location": "tests/server.pem", "value_hash": "sha256-d7503be13f9a1c7e09d8b75ac63e902b71c5a9f3a41f2e6db2d04e865a47f1c9"}]}]

    IngestionRejectedStep:
      description: "Validation found something that the policy forbids. The project is quarantined, and ingestion keeps its phase. It is signed by the role proposer:ingestion or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_REJECTED", "POLICY_VIOLATION"]}
        "inputs": {"$ref": "#/components/schemas/IngestionRejectedInputs"}

    IngestionIndexedInputs:
      description: "Names a version of the project's content by its hash."
      type: "object"
      required: ["content_hash"]
      properties:
        "content_hash": {"type": "string", "description": "The content's hash: `sha256-` and 64 lower-case hex digits. Compute it for `INGESTION_FETCHED` (docs/reference/hashes.md#content-hash), copy `Ingestion.Candidate` for `INGESTION_INDEXED`, and copy `Ingestion.ContentHash` for `ENVIRONMENT_HEALTHY`."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d"}]

    IngestionIndexedStep:
      description: "The fetched content has been indexed, and becomes the pinned version, which the project works on. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_INDEXED", "CORPUS_BUILT"]}
        "inputs": {"$ref": "#/components/schemas/IngestionIndexedInputs"}

    IngestionFailedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The repository cannot be reached."}]

    IngestionFailedStep:
      description: "Fetching, validating or indexing failed. The error is recorded, and ingestion starts again. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_FAILED"]}
        "inputs": {"$ref": "#/components/schemas/IngestionFailedInputs"}

    IngestionReindexRequestedInputs:
      description: "Asks for a new version of the project's content."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why a new version is wanted, as free text."}
        "sources": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "maxItems": 256, "description": "All addresses of the new version, in a form of your choice, such as `git+REPOSITORY@COMMIT`. Empty keeps `Ingestion.SourceSet`."}
      additionalProperties: false
      examples: [{"reason": "The branch main has new commits.", "sources": ["git+https://git.example.com/maps/atlas.git@ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86"]}]

    IngestionReindexRequestedStep:
      description: "Starts to build a new version of the content, while the pinned one stays readable. Not allowed while a plan is running. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_REINDEX_REQUESTED"]}
        "inputs": {"$ref": "#/components/schemas/IngestionReindexRequestedInputs"}

    IngestionIndexRolledBackInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The new version lacks the map data."}]

    IngestionIndexRolledBackStep:
      description: "Returns to the previous version of the content. If a new version is being built, cancels that and keeps the pinned one. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INGESTION_INDEX_ROLLED_BACK", "ROLLBACK_INDEX"]}
        "inputs": {"$ref": "#/components/schemas/IngestionIndexRolledBackInputs"}

    JsonArtifactInput:
      description: "Holds an artifact that is not a text, such as an object with a name and an address."
      type: "object"
      required: ["json"]
      properties:
        "json": {"type": "string", "description": "The artifact, encoded as JSON. So it may have floats, unlike the proposal around it."}
      additionalProperties: false

    StepReportInput:
      description: "Holds the whole of a result or a reason, whose beginning is in another input."
      type: "object"
      properties:
        "text": {"type": "string", "description": "The result or the reason, as free text."}
        "artifacts": {"type": "array", "items": {"anyOf": [{"type": "string"}, {"$ref": "#/components/schemas/JsonArtifactInput"}]}, "maxItems": 100, "description": "The result's artifacts, usually as addresses."}
        "details": {"type": "object", "additionalProperties": {"type": "string"}, "description": "Further texts, by names of your choice."}
      additionalProperties: false

    CouncilProfilesLoadedInputs:
      description: "Lists the roles to fill and the principals who may vote. It also says how many votes it takes, and whether the cluster asks agents to claim the roles."
      type: "object"
      required: ["roles", "electorate", "threshold"]
      properties:
        "roles": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 64, "description": "The distinct roles that must be filled, chosen freely or copied from `Meta.PlannedRoles`. Each has 1 to 128 printable ASCII characters without spaces."}
        "electorate": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 200}, "minItems": 1, "maxItems": 64, "description": "The distinct principals who may vote: keys of `Identities.Entries` in `@cluster` with the role `elector` in this project. Name at least 3, unless the cluster has only one node."}
        "threshold": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of votes that you require: more than half of `electorate`, and at most all of it."}
        "formation": {"anyOf": [{"$ref": "#/components/schemas/CouncilFormationWithDescriptionsInput"}, {"type": "null"}], "description": "Send this to have the cluster ask agents to claim the roles, and its nodes vote. With null, it does neither."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"roles": ["architect", "developer"], "electorate": ["hmmm:pubkey:ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a", "hmmm:pubkey:ed25519:3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c", "hmmm:pubkey:ed25519:fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025"], "threshold": 2}]

    CouncilProfilesLoadedStep:
      description: "Begins an election by fixing the roles to fill, the electors, and the number of votes needed. It is signed by the role proposer or operator or node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_PROFILES_LOADED", "PROFILES_LOADED"]}
        "inputs": {"$ref": "#/components/schemas/CouncilProfilesLoadedInputs"}

    CouncilRoleClaimedInputs:
      description: "Names a role, and the agent that claims it."
      type: "object"
      required: ["role", "agent"]
      properties:
        "role": {"type": "string", "description": "The role to claim, from `Council.PlannedRoles` or `Council.Formation.OptionalRoles`."}
        "agent": {"type": "string", "description": "The name that the agent chooses for itself: 1 to 128 printable ASCII characters without spaces."}
        "vacated_ms": {"type": ["integer", "null"], "minimum": 0, "maximum": 253402300799999, "description": "A copy of `Council.VacatedMs[role]`, or 0 if that is missing. The claim is then refused if the role has changed hands since you read it. With null, that is not checked."}
      additionalProperties: false
      examples: [{"role": "developer", "agent": "ada"}]

    CouncilRoleClaimedStep:
      description: "An agent claims one open role in the council. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_ROLE_CLAIMED"]}
        "inputs": {"$ref": "#/components/schemas/CouncilRoleClaimedInputs"}

    CouncilRoleReleasedInputs:
      description: "Names one role of the council."
      type: "object"
      required: ["role"]
      properties:
        "role": {"type": "string", "description": "The claimed role: a key of `Council.Claims`."}
      additionalProperties: false
      examples: [{"role": "developer"}]

    CouncilRoleReleasedStep:
      description: "The agent that claimed a role, or an operator, makes the role open again. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_ROLE_RELEASED"]}
        "inputs": {"$ref": "#/components/schemas/CouncilRoleReleasedInputs"}

    ElectorVoteState:
      description: "Holds one elector's signed vote."
      type: "object"
      required: ["voter", "vote", "signature"]
      properties:
        "voter": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The elector's principal, from `Council.Electorate`."}
        "vote": {"type": "string", "maxLength": 134, "description": "`approve` for `COUNCIL_QUORUM_CERT`, `eject:ROLE` for `COUNCIL_MEMBER_EJECTED`, or `reelect` for `COUNCIL_REELECTION_CALLED`. Any other vote does not count."}
        "signature": {"type": "string", "maxLength": 128, "description": "The elector's Ed25519 signature in base64url without padding, computed as in docs/reference/signatures.md#the-format-of-a-vote."}
      additionalProperties: false

    CouncilQuorumCertInputs:
      description: "Holds the electors' votes that certify exactly the current set of role claims as the council."
      type: "object"
      required: ["election", "member_set_hash", "threshold", "votes"]
      properties:
        "election": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the election. Copy it from `Council.Election`."}
        "member_set_hash": {"type": "string", "description": "The hash of the claims: `sha256-` and 64 lower-case hex digits. Compute it from `Council.Claims`, as in docs/reference/signatures.md#the-format-of-a-vote."}
        "threshold": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of votes needed. Copy it from `Council.Threshold`."}
        "votes": {"type": "array", "items": {"$ref": "#/components/schemas/ElectorVoteState"}, "maxItems": 64, "description": "The `approve` votes that you have collected from distinct electors. At least `threshold` must be valid."}
      additionalProperties: false
      examples: [{"election": 1, "member_set_hash": "sha256-e80b6d243f9a1c7ea41f2e6d5a47f1c9b2d04e8609d8b75ac63e902b71c5a9f3", "threshold": 2, "votes": [{"voter": "hmmm:pubkey:ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a", "vote": "approve", "signature": "Qm7xT2vLp9RkZc4HwN8dn4WqB_7yCe2MhP9tLz6AYb3JfE6sKa1uVg5XoD0ir8GjS-1lFx5OmI3cUw0Ek2ZaBg"}, {"voter": "hmmm:pubkey:ed25519:3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c", "vote": "approve", "signature": "Yb3JfE6sKa1uVg5XoD0it5HcR-9wAk3NeQ7zMy1BQm7xT2vLp9RkZc4HwN8dp6DvG_2jLo8TsF4nWx0Cq7XuDQ"}]}]

    CouncilQuorumCertStep:
      description: "A quorum of the electors has voted for exactly these members, who now form the council. It is signed by the role proposer or operator or node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_QUORUM_CERT", "QUORUM_CERT", "COUNCIL_ELECT_COMPLETE"]}
        "inputs": {"$ref": "#/components/schemas/CouncilQuorumCertInputs"}

    CouncilToolingSyncedInputs:
      description: "Gives the pin of every tool that the council uses, if any (docs/deploy.md#tool-servers-mcp), and the content for which the council is then ready."
      type: "object"
      required: ["content_hash"]
      properties:
        "content_hash": {"type": "string", "description": "The hash of the content for which the council is ready. Copy it from `Ingestion.ContentHash`."}
        "pins": {"type": "object", "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 128}, "maxProperties": 64, "description": "Maps each tool's name (the subject of its `tool` fact) to the versions that you accept; empty means no tools. A pin is an exact version or a range such as `>=1.4,<2`, or `#` and the fact's `tools_hash`, or both in that order."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d", "pins": {"search": ">=1.4,<2"}}]

    CouncilToolingSyncedStep:
      description: "Every tool that the council uses is reachable and has its pinned version. The council is ready for the named content. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_TOOLING_SYNCED", "MCP_GREEN"]}
        "inputs": {"$ref": "#/components/schemas/CouncilToolingSyncedInputs"}

    CouncilMemberEjectedInputs:
      description: "Names the role whose member is removed from the council. The removal needs the electors' votes on the current member set, unless an operator signs."
      type: "object"
      required: ["role", "reason"]
      properties:
        "role": {"type": "string", "description": "The `Role` of the member to remove, from `Council.Members`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the member is removed, as free text."}
        "election": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the election, copied from `Council.Election`. An operator may leave it out."}
        "member_set_hash": {"type": "string", "description": "The hash of the current members, copied from `Council.MemberSetHash`. An operator may leave it out."}
        "votes": {"type": "array", "items": {"$ref": "#/components/schemas/ElectorVoteState"}, "maxItems": 64, "description": "The `eject:ROLE` votes of at least `Council.Threshold` distinct electors. An operator needs none."}
      additionalProperties: false
      examples: [{"role": "developer", "reason": "The agent no longer responds."}]

    CouncilMemberEjectedStep:
      description: "Removes one member from the council. A new election fills that role. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_MEMBER_EJECTED", "EJECT"]}
        "inputs": {"$ref": "#/components/schemas/CouncilMemberEjectedInputs"}

    CouncilReelectionCalledInputs:
      description: "Says why all members of the council are removed. The removal needs the electors' votes on the current member set, which may be empty, unless an operator signs."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why a new election is needed, as free text."}
        "election": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the current election, copied from `Council.Election`. An operator may leave it out."}
        "member_set_hash": {"type": "string", "description": "A copy of `Council.MemberSetHash`, which is empty if there are no members. An operator may leave it out."}
        "votes": {"type": "array", "items": {"$ref": "#/components/schemas/ElectorVoteState"}, "maxItems": 64, "description": "The `reelect` votes of at least `Council.Threshold` distinct electors. An operator needs none."}
        "end_formation": {"type": "boolean", "description": "Whether you want the cluster to stop offering the roles to agents and voting by itself."}
      additionalProperties: false
      examples: [{"reason": "The agents have moved to new machines."}]

    CouncilReelectionCalledStep:
      description: "Removes all members from the council, and begins a new election. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_REELECTION_CALLED", "RE_ELECT"]}
        "inputs": {"$ref": "#/components/schemas/CouncilReelectionCalledInputs"}

    CouncilBoardSetInputs:
      description: "Says whether and how the council works on the board. A field that is left out is reset to its default."
      type: "object"
      properties:
        "on_board": {"type": "boolean", "description": "Whether the council works on the board, which only an operator may change. If false, its plans have their own tasks, and the other fields are not stored. The default is `true`."}
        "brief_owner": {"type": "string", "maxLength": 128, "description": "The role that plans the goals, from `Council.PlannedRoles`, or from `Meta.PlannedRoles` while that is empty. Empty means the council's first role."}
        "work_ms": {"type": "integer", "minimum": 1000, "maximum": 31622400000, "description": "After how many milliseconds you let WORK end although tasks are left. The default is `1800000`."}
        "review_ms": {"type": "integer", "minimum": 1000, "maximum": 31622400000, "description": "After how many milliseconds you let REVIEW, and likewise REVERB, end although tasks are left. The default is `1800000`."}
      additionalProperties: false
      examples: [{"on_board": true, "brief_owner": "architect", "work_ms": 1800000, "review_ms": 900000}]

    CouncilBoardSetStep:
      description: "An operator lets the council work on the board, or undoes that. It also sets the brief's owner and the deadlines. It is signed by the role operator or proposer."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_BOARD_SET"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CouncilBoardSetInputs"}, {"type": "null"}]}

    CouncilSeatClaimedInputs:
      description: "Names a role, and the agent that claims it."
      type: "object"
      required: ["role", "agent"]
      properties:
        "role": {"type": "string", "description": "The role to claim, from `Council.PlannedRoles` or `Council.Formation.OptionalRoles`."}
        "agent": {"type": "string", "description": "The name that the agent chooses for itself: 1 to 128 printable ASCII characters without spaces."}
      additionalProperties: false
      examples: [{"role": "developer", "agent": "bo"}]

    CouncilSeatClaimedStep:
      description: "An agent claims the seat of an absent member, or an open one, in a council on the board. An election confirms that. It is signed by the role agent."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["COUNCIL_SEAT_CLAIMED"]}
        "inputs": {"$ref": "#/components/schemas/CouncilSeatClaimedInputs"}

    WantedAssetState:
      description: "Describes one asset to allocate for a project's environment."
      type: "object"
      required: ["name", "kind", "units"]
      properties:
        "name": {"type": "string", "description": "A name of your choice: 1 to 128 printable ASCII characters without spaces."}
        "kind": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The type of asset that you want, such as `vm`. The provisioner decides what it means."}
        "units": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The size that you want, in the units of the `capacity` fact. The provisioner decides what they mean."}
      additionalProperties: false

    EnvironmentCapacityAllocatedInputs:
      description: "Lists all assets of the environment."
      type: "object"
      required: ["assets"]
      properties:
        "assets": {"type": "array", "items": {"$ref": "#/components/schemas/WantedAssetState"}, "minItems": 1, "maxItems": 1000, "description": "The assets that you want, with distinct names. The sum of their units must be within the free capacity and the setting `project_quota_units`."}
      additionalProperties: false
      examples: [{"assets": [{"name": "vm-1", "kind": "vm", "units": 2}]}]

    EnvironmentCapacityAllocatedStep:
      description: "Records the project's assets, if they fit its quota and the free capacity that was last reported. It reserves nothing. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_CAPACITY_ALLOCATED", "CAPACITY_OK"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentCapacityAllocatedInputs"}

    EnvironmentEffectRequestedInputs:
      description: "Names an asset, and the effect that is about to be requested for it."
      type: "object"
      required: ["asset", "effect"]
      properties:
        "asset": {"type": "string", "description": "The name of the asset: a key of `Environment.Assets`."}
        "effect": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A new, unique name of your choice for this request, also when you revert an earlier one. A provisioner carries out each named effect only once."}
      additionalProperties: false
      examples: [{"asset": "vm-1", "effect": "atlas-create-vm-1"}]

    EnvironmentEffectRequestedStep:
      description: "Records the request to create an asset (a resource in an outside system), before that system is asked for it. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_EFFECT_REQUESTED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentEffectRequestedInputs"}

    EnvironmentEffectConfirmedInputs:
      description: "Gives the receipt with which the provisioner has responded to a request."
      type: "object"
      required: ["asset", "effect", "receipt"]
      properties:
        "asset": {"type": "string", "description": "The name of the asset: a key of `Environment.Assets`."}
        "effect": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of the request. Copy it from `Environment.Assets[asset].Effect`."}
        "receipt": {"type": "string", "description": "The `receipt` of the provisioner's response (docs/reference/effect-hooks.md): `sha256-` and 64 lower-case hex digits. Nodes check only its form."}
      additionalProperties: false
      examples: [{"asset": "vm-1", "effect": "atlas-create-vm-1", "receipt": "sha256-a41f2e6d71c5a9f33f9a1c7e09d8b75a5a47f1c9e80b6d24b2d04e86c63e902b"}]

    EnvironmentEffectConfirmedStep:
      description: "Records the outside system's confirmation that it has created the requested asset. It is signed by the role proposer or operator or node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_EFFECT_CONFIRMED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentEffectConfirmedInputs"}

    EnvironmentEffectRevertRequestedInputs:
      description: "Names an asset, and the effect that is about to be requested for it."
      type: "object"
      required: ["asset", "effect"]
      properties:
        "asset": {"type": "string", "description": "The name of the asset: a key of `Environment.Assets`."}
        "effect": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A new, unique name of your choice for this request, also when you revert an earlier one. A provisioner carries out each named effect only once."}
      additionalProperties: false
      examples: [{"asset": "vm-1", "effect": "atlas-remove-vm-1"}]

    EnvironmentEffectRevertRequestedStep:
      description: "Records the request to remove an asset. This is also allowed if its creation was never confirmed. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_EFFECT_REVERT_REQUESTED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentEffectRevertRequestedInputs"}

    EnvironmentEffectRevertedInputs:
      description: "Gives the receipt with which the provisioner has responded to a request."
      type: "object"
      required: ["asset", "effect", "receipt"]
      properties:
        "asset": {"type": "string", "description": "The name of the asset: a key of `Environment.Assets`."}
        "effect": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of the request. Copy it from `Environment.Assets[asset].Effect`."}
        "receipt": {"type": "string", "description": "The `receipt` of the provisioner's response (docs/reference/effect-hooks.md): `sha256-` and 64 lower-case hex digits. Nodes check only its form."}
      additionalProperties: false
      examples: [{"asset": "vm-1", "effect": "atlas-remove-vm-1", "receipt": "sha256-6e21d8b009d8b75a71c5a9f3a41f2e6db2d04e865a47f1c93f9a1c7ee80b6d24"}]

    EnvironmentEffectRevertedStep:
      description: "Records the outside system's confirmation that it has removed the asset. It is signed by the role proposer or operator or node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_EFFECT_REVERTED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentEffectRevertedInputs"}

    EnvironmentProvisionedInputs:
      description: "Gives the hash of the environment that was built."
      type: "object"
      required: ["environment_hash"]
      properties:
        "environment_hash": {"type": "string", "description": "A hash of your choice that identifies the environment: `sha256-` and 64 lower-case hex digits. SWOOSH's worker uses `H(\"environment\", {name: [Kind, Units, Receipt]})` of `Environment.Assets` (docs/reference/hashes.md)."}
      additionalProperties: false
      examples: [{"environment_hash": "sha256-5a47f1c9b2d04e8609d8b75ae80b6d243f9a1c7ec63e902b71c5a9f3a41f2e6d"}]

    EnvironmentProvisionedStep:
      description: "All allocated assets have been created. The health check comes next. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_PROVISIONED", "INSTALLED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentProvisionedInputs"}

    EnvironmentHealthyInputs:
      description: "Names a version of the project's content by its hash."
      type: "object"
      required: ["content_hash"]
      properties:
        "content_hash": {"type": "string", "description": "The content's hash: `sha256-` and 64 lower-case hex digits. Compute it for `INGESTION_FETCHED` (docs/reference/hashes.md#content-hash), copy `Ingestion.Candidate` for `INGESTION_INDEXED`, and copy `Ingestion.ContentHash` for `ENVIRONMENT_HEALTHY`."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d"}]

    EnvironmentHealthyStep:
      description: "The environment is healthy, and ready for the named content. If an operator took it out of service, an operator must sign. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_HEALTHY", "GREEN"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentHealthyInputs"}

    EnvironmentTrialRecordedInputs:
      description: "Reports a trial run of the board's setup command."
      type: "object"
      required: ["passed"]
      properties:
        "passed": {"type": "boolean", "description": "Whether your trial run has passed."}
        "setup": {"type": "string", "maxLength": 4096, "description": "The command that you ran. It must equal `Tasks.Rules.Setup`, or be empty if that is missing."}
        "output": {"type": "string", "maxLength": 4096, "description": "The command's output, as text. It may be shortened or empty."}
      additionalProperties: false
      examples: [{"passed": true, "setup": "uv sync", "output": "Installed 12 packages"}]

    EnvironmentTrialRecordedStep:
      description: "Records whether the board's setup command works. A council on the board locks no plan until it has passed. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_TRIAL_RECORDED"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentTrialRecordedInputs"}

    EnvironmentDegradedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The disk of vm-1 is full."}]

    EnvironmentDegradedStep:
      description: "The environment is unhealthy, or an operator takes it out of service. In the second case, only an operator can put it back. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_DEGRADED", "AMBER"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentDegradedInputs"}

    EnvironmentDeprovisionedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The project needs a larger machine."}]

    EnvironmentDeprovisionedStep:
      description: "All assets have been removed, so allocation can start again. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ENVIRONMENT_DEPROVISIONED", "DEPROVISION"]}
        "inputs": {"$ref": "#/components/schemas/EnvironmentDeprovisionedInputs"}

    ExecutionBegunInputs:
      description: "Gives the hashes of the content, the council's members and the environment that a plan is based on."
      type: "object"
      required: ["content_hash", "member_set_hash", "environment_hash"]
      properties:
        "content_hash": {"type": "string", "description": "The hash of the project's current content. Copy it from `Ingestion.ContentHash`, which `Council.Basis` and `Environment.Basis` must equal."}
        "member_set_hash": {"type": "string", "description": "The hash of the council's members. Copy it from `Council.MemberSetHash`."}
        "environment_hash": {"type": "string", "description": "The hash of the environment. Copy it from `Environment.EnvironmentHash`."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d", "member_set_hash": "sha256-e80b6d243f9a1c7ea41f2e6d5a47f1c9b2d04e8609d8b75ac63e902b71c5a9f3", "environment_hash": "sha256-5a47f1c9b2d04e8609d8b75ae80b6d243f9a1c7ec63e902b71c5a9f3a41f2e6d"}]

    ExecutionBegunStep:
      description: "Ingestion, council and environment are all READY for the same version of the content, so planning begins. It is signed by the role proposer or operator. It needs an open `plan` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_BEGUN", "ALL_READY"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionBegunInputs"}

    ExecutionPlanLockedInputs:
      description: "Gives a plan with its tasks, and the hashes that it is based on. The plan and each claim can have a time limit in beats and one in milliseconds. The limit that ends first counts."
      type: "object"
      required: ["content_hash", "member_set_hash", "environment_hash", "plan_hash", "tasks"]
      properties:
        "content_hash": {"type": "string", "description": "The hash of the project's current content. Copy it from `Ingestion.ContentHash`, which `Council.Basis` and `Environment.Basis` must equal."}
        "member_set_hash": {"type": "string", "description": "The hash of the council's members. Copy it from `Council.MemberSetHash`."}
        "environment_hash": {"type": "string", "description": "The hash of the environment. Copy it from `Environment.EnvironmentHash`."}
        "plan_hash": {"type": "string", "description": "A hash of your choice that identifies the plan: `sha256-` and 64 lower-case hex digits. SWOOSH's worker uses `H(\"plan\", tasks)` (docs/reference/hashes.md)."}
        "tasks": {"type": "object", "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 4096}, "minProperties": 1, "maxProperties": 10000, "description": "Maps each task's id to its title, both of your choice. An id has 1 to 128 printable ASCII characters without spaces."}
        "plan_beats": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "After how many beats, counted from the newest one received, you let the review begin with unfinished tasks. 0 means no limit."}
        "plan_ms": {"type": "integer", "minimum": 0, "maximum": 31622400000, "description": "After how many milliseconds, counted from this log entry's time stamp, you let the review begin with unfinished tasks. 0 means no limit."}
        "claim_beats": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many beats you let each claim last, from the newest beat when it is made. 0 means no limit."}
        "claim_ms": {"type": "integer", "minimum": 0, "maximum": 31622400000, "description": "How many milliseconds you let each claim last, from its log entry's time stamp. 0 means no limit."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d", "member_set_hash": "sha256-e80b6d243f9a1c7ea41f2e6d5a47f1c9b2d04e8609d8b75ac63e902b71c5a9f3", "environment_hash": "sha256-5a47f1c9b2d04e8609d8b75ae80b6d243f9a1c7ec63e902b71c5a9f3a41f2e6d", "plan_hash": "sha256-c63e902be80b6d24b2d04e86a41f2e6d09d8b75a5a47f1c971c5a9f33f9a1c7e", "tasks": {"parser": "Write the GeoJSON parser"}, "plan_ms": 3600000, "claim_ms": 600000}]

    ExecutionPlanLockedStep:
      description: "Fixes the plan and starts the work. The plan is valid only for the current content, council members and environment. It is signed by the role proposer or operator. It needs an open `plan` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_PLAN_LOCKED", "PLAN_LOCKED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionPlanLockedInputs"}

    ExecutionPlanChangedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The council has a new member."}]

    ExecutionPlanChangedStep:
      description: "An operator discards the plan and returns to planning, for example because the council or the environment has changed. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_PLAN_CHANGED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionPlanChangedInputs"}

    ExecutionTaskClaimedInputs:
      description: "Names one task of the council's plan."
      type: "object"
      required: ["task"]
      properties:
        "task": {"type": "string", "description": "The id of a task of the council's plan: a key of `Execution.Tasks`."}
      additionalProperties: false
      examples: [{"task": "parser"}]

    ExecutionTaskClaimedStep:
      description: "A council member claims one open task of the plan, for the time that the plan allows. It is signed by the role agent or operator. It needs an open `work` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_TASK_CLAIMED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionTaskClaimedInputs"}

    ExecutionTaskCompletedInputs:
      description: "Names the task that is done, and gives the address of the evidence and the text of the result."
      type: "object"
      required: ["task", "evidence"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you claimed: a key of `Execution.Tasks`."}
        "evidence": {"type": "string", "minLength": 1, "maxLength": 512, "description": "An address of your choice at which reviewers find the result, such as a `ucxl://` address."}
        "result": {"type": "string", "maxLength": 4096, "description": "The result, as free text. Empty means none."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"task": "parser", "evidence": "ucxl://ada:developer@atlas:parser/*^/result.md", "result": "The parser reads points and polygons."}]

    ExecutionTaskCompletedStep:
      description: "The task's owner reports that it is done, and says where the evidence is. This is accepted in any window. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_TASK_COMPLETED", "EXECUTION_TASK_COMPLETE"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionTaskCompletedInputs"}

    ExecutionTaskCompletedLateInputs:
      description: "Names the task that is done, and gives the address of the evidence and the text of the result."
      type: "object"
      required: ["task", "evidence"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you claimed: a key of `Execution.Tasks`."}
        "evidence": {"type": "string", "minLength": 1, "maxLength": 512, "description": "An address of your choice at which reviewers find the result, such as a `ucxl://` address."}
        "result": {"type": "string", "maxLength": 4096, "description": "The result, as free text. Empty means none."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"task": "parser", "evidence": "ucxl://ada:developer@atlas:parser/*^/result.md", "result": "The parser reads points and polygons."}]

    ExecutionTaskCompletedLateStep:
      description: "A member whose claim was released reports that the task is done. That counts if nobody has claimed it since, or in place of a repeat of rejected work. It is signed by the role agent."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_TASK_COMPLETED_LATE"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionTaskCompletedLateInputs"}

    ExecutionTaskReleasedInputs:
      description: "Names one task of the council's plan."
      type: "object"
      required: ["task"]
      properties:
        "task": {"type": "string", "description": "The id of a task of the council's plan: a key of `Execution.Tasks`."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"task": "parser"}]

    ExecutionTaskReleasedStep:
      description: "Makes a claimed task open again, because its owner gives it back, the claim has expired, or an operator says so. It is signed by the role agent or node or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_TASK_RELEASED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionTaskReleasedInputs"}

    ExecutionReviewOpenedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionReviewOpenedStep:
      description: "Begins the review, once all tasks are done or the plan's deadline has passed. It is signed by the role proposer or operator. It needs an open `review` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_REVIEW_OPENED", "BEAT_REVIEW_GATE"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionReviewOpenedInputs"}, {"type": "null"}]}

    ExecutionApprovalRecordedInputs:
      description: "Gives one verdict on tasks of the council's plan."
      type: "object"
      required: ["verdict", "tasks"]
      properties:
        "verdict": {"type": "string", "description": "Your verdict on all the named tasks: `approve` or `reject`."}
        "tasks": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 10000, "description": "Distinct keys of `Execution.Tasks`, none of them your own task. Only `DONE` tasks can be approved."}
        "reason": {"type": "string", "maxLength": 4096, "description": "The reason for your verdict, as free text. A rejection requires one."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"verdict": "approve", "tasks": ["parser"]}]

    ExecutionApprovalRecordedStep:
      description: "A member or an operator approves or rejects the named tasks, which replaces their earlier verdict. An operator decides alone. It is signed by the role agent or operator. It needs an open `review` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_APPROVAL_RECORDED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionApprovalRecordedInputs"}

    ExecutionReviewRejectedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionReviewRejectedStep:
      description: "An operator or enough members have rejected some tasks. Those tasks are open again, and the reasons are kept. It is signed by the role proposer or agent or operator. It needs an open `review` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_REVIEW_REJECTED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionReviewRejectedInputs"}, {"type": "null"}]}

    ExecutionApprovedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionApprovedStep:
      description: "Every task has the approvals that it needs, so the work is accepted and its results can be submitted. It is signed by the role proposer or operator. It needs an open `reverb` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_APPROVED", "APPROVALS_THRESHOLD"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionApprovedInputs"}, {"type": "null"}]}

    ExecutionSubmittedInputs:
      description: "Lists the hashes of the artifacts that were made under the plan."
      type: "object"
      required: ["plan_hash", "artifacts"]
      properties:
        "plan_hash": {"type": "string", "description": "The hash of the locked plan. Copy it from `Execution.Plan.PlanHash`."}
        "artifacts": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 100, "description": "Distinct hashes that you compute of the artifacts, in any way: `sha256-` and 64 lower-case hex digits. At least one must be new for this plan and window."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"plan_hash": "sha256-c63e902be80b6d24b2d04e86a41f2e6d09d8b75a5a47f1c971c5a9f33f9a1c7e", "artifacts": ["sha256-09d8b75ac63e902b5a47f1c9e80b6d2471c5a9f3b2d04e863f9a1c7ea41f2e6d"]}]

    ExecutionSubmittedStep:
      description: "Submits the plan's results for curation. Each artifact is identified by its hash. It is signed by the role agent or proposer or operator. It needs an open `reverb` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_SUBMITTED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionSubmittedInputs"}

    ExecutionSubmissionReceivedInputs:
      description: "Lists the hashes of a member's artifacts, and gives the address and the text that reviewers see."
      type: "object"
      required: ["artifacts", "evidence"]
      properties:
        "artifacts": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 100, "description": "Distinct hashes that you compute of the artifacts, in any way: `sha256-` and 64 lower-case hex digits."}
        "evidence": {"type": "string", "minLength": 1, "maxLength": 512, "description": "An address of your choice at which reviewers find the result, such as a `ucxl://` address."}
        "result": {"type": "string", "maxLength": 4096, "description": "The result, as free text for reviewers. Empty means none."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"artifacts": ["sha256-09d8b75ac63e902b5a47f1c9e80b6d2471c5a9f3b2d04e863f9a1c7ea41f2e6d"], "evidence": "ucxl://ada:developer@atlas:parser/*^/result.md", "result": "The parser reads points and polygons."}]

    ExecutionSubmissionReceivedStep:
      description: "Keeps a member's result, in any phase and window. It is reviewed as a finished task of the running or the next plan. It is signed by the role agent."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_SUBMISSION_RECEIVED"]}
        "inputs": {"$ref": "#/components/schemas/ExecutionSubmissionReceivedInputs"}

    ExecutionSubmissionForwardedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionSubmissionForwardedStep:
      description: "The leader submits a member's result for curation, in that member's name, once it has passed the review. It is signed by the role node or proposer or operator. It needs an open `reverb` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_SUBMISSION_FORWARDED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionSubmissionForwardedInputs"}, {"type": "null"}]}

    ExecutionNextWindowInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionNextWindowStep:
      description: "Ends the cycle, and keeps its tasks as results. The next one begins with planning, in a new time window. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_NEXT_WINDOW", "NEXT_WINDOW"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionNextWindowInputs"}, {"type": "null"}]}

    CyclePlanLockedInputs:
      description: "Gives the number of the cycle, the hashes that its plan is based on, and the ids of its tasks on the board."
      type: "object"
      required: ["content_hash", "member_set_hash", "environment_hash", "cycle", "tasks"]
      properties:
        "content_hash": {"type": "string", "description": "The hash of the project's current content. Copy it from `Ingestion.ContentHash`, which `Council.Basis` and `Environment.Basis` must equal."}
        "member_set_hash": {"type": "string", "description": "The hash of the council's members. Copy it from `Council.MemberSetHash`."}
        "environment_hash": {"type": "string", "description": "The hash of the environment. Copy it from `Environment.EnvironmentHash`."}
        "cycle": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the cycle: 1 plus the larger of `Results.Cycles` (0 if missing) and the length of `Execution.History`."}
        "tasks": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 256, "description": "Distinct ids from `Tasks.Entries`: all `CLAIMED` and `DONE` tasks that fit, and any `OPEN` ones that a member can begin, but no goal that is being planned. It may be empty only if earlier work is left to submit."}
      additionalProperties: false
      examples: [{"content_hash": "sha256-71c5a9f3c63e902b3f9a1c7ee80b6d2409d8b75ab2d04e865a47f1c9a41f2e6d", "member_set_hash": "sha256-e80b6d243f9a1c7ea41f2e6d5a47f1c9b2d04e8609d8b75ac63e902b71c5a9f3", "environment_hash": "sha256-5a47f1c9b2d04e8609d8b75ae80b6d243f9a1c7ec63e902b71c5a9f3a41f2e6d", "cycle": 1, "tasks": ["parser"]}]

    CyclePlanLockedStep:
      description: "A council on the board locks the tasks that can begin, and all that are running or submitted. Members may now claim them. It is signed by the role proposer or operator. It needs an open `plan` window."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_PLAN_LOCKED"]}
        "inputs": {"$ref": "#/components/schemas/CyclePlanLockedInputs"}

    CycleReviewOpenedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    CycleReviewOpenedStep:
      description: "No planned task is running or can be claimed, the phase holds up other work, or the deadline has passed. Running attempts go on. It is signed by the role proposer or operator. It needs an open `review` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_REVIEW_OPENED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CycleReviewOpenedInputs"}, {"type": "null"}]}

    ApprovedWorkInput:
      description: "Names a task and its submitted commit, or its evidence if it has no commit."
      type: "object"
      required: ["task", "commit"]
      properties:
        "task": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The id of the task, from `Execution.Plan.Board.Tasks`."}
        "commit": {"type": "string", "minLength": 1, "maxLength": 512, "description": "The approved submission. Copy `Tasks.Entries[task].Commit`, or the task's `Evidence` if that is empty."}
      additionalProperties: false

    CycleWorkAcceptedInputs:
      description: "Lists the approved submissions that the council accepts in this cycle. The list may be empty."
      type: "object"
      properties:
        "submissions": {"type": "array", "items": {"$ref": "#/components/schemas/ApprovedWorkInput"}, "maxItems": 256, "description": "The `DONE` tasks of the plan that have the approvals that they need, each at most once."}
      additionalProperties: false
      examples: [{"submissions": [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24"}]}]

    CycleWorkAcceptedStep:
      description: "Accepts the approved submissions, which are then merged or become pull requests. No other step accepts a council's work. It is signed by the role proposer or operator. It needs an open `reverb` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_WORK_ACCEPTED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CycleWorkAcceptedInputs"}, {"type": "null"}]}

    CycleSubmittedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    CycleSubmittedStep:
      description: "Submits the cycle's commits and pull requests for curation. It is signed by the role proposer or operator. It needs an open `reverb` window."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_SUBMITTED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CycleSubmittedInputs"}, {"type": "null"}]}

    CycleEndedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    CycleEndedStep:
      description: "Ends the cycle in a new time window, and records what it has delivered. Unfinished tasks join a later plan. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_ENDED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CycleEndedInputs"}, {"type": "null"}]}

    CycleInterruptedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    CycleInterruptedStep:
      description: "Ends the cycle early, because a replacement was seated. Its tasks join the next plan with their work. It is signed by the role proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CYCLE_INTERRUPTED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/CycleInterruptedInputs"}, {"type": "null"}]}

    ResultsRemovedInputs:
      description: "Lists a council's finished tasks to remove."
      type: "object"
      required: ["tasks"]
      properties:
        "tasks": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 100, "description": "Distinct keys of `Results.Entries`: tasks whose `SinceMs` is at least the retention period ago."}
        "archived": {"type": "boolean", "description": "Whether the archive has the tasks as they are now. It must be true if the retention policy has `Archive`."}
      additionalProperties: false
      examples: [{"tasks": ["parser"], "archived": true}]

    ResultsRemovedStep:
      description: "The leader removes a council's finished tasks, with their results, once they are older than the retention period. It is signed by the role node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["RESULTS_REMOVED"]}
        "inputs": {"$ref": "#/components/schemas/ResultsRemovedInputs"}

    PlanOriginInput:
      description: "Names the plan file that a task comes from."
      type: "object"
      required: ["file"]
      properties:
        "file": {"type": "string", "minLength": 1, "maxLength": 512, "description": "The path of the plan file."}
        "digest": {"type": "string", "maxLength": 128, "description": "A hash that you compute of the task's text in the file, to notice later edits. Any form is accepted, and empty means none."}
        "phase": {"type": "string", "maxLength": 128, "description": "The phase under which the file lists the task. Empty means none."}
        "withdrawn": {"type": "boolean", "description": "Whether the file no longer lists the task. This alone does not drop the task."}
      additionalProperties: false

    IssueDetailsInput:
      description: "Gives the labels and the priority that a task's issue has at the forge. They are only for information, and no rule depends on them."
      type: "object"
      properties:
        "labels": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 100, "description": "The names of the issue's labels, copied from the forge."}
        "priority": {"type": ["string", "null"], "minLength": 1, "maxLength": 128, "description": "The issue's priority in the forge's own words, or null if it has none."}
      additionalProperties: false

    IssueVersionInput:
      description: "Describes an issue as it was last ingested, so that the next request shows what has changed. Nodes compute the hashes for `POST /api/v1/tasks/ingest`, and no rule reads them."
      type: "object"
      properties:
        "key": {"type": "string", "maxLength": 128, "description": "A hash of what tells the issue from others: its number, or else its address, or else its whole content."}
        "repository": {"type": "string", "maxLength": 128, "description": "A hash of the name of the issue's repository, if the project has no repository. Otherwise it is empty."}
        "title": {"type": "string", "maxLength": 128, "description": "A hash of the issue's title."}
        "text": {"type": "string", "maxLength": 128, "description": "A hash of the issue's text."}
        "labels": {"type": "string", "maxLength": 128, "description": "A hash of the issue's labels."}
        "priority": {"type": "string", "maxLength": 128, "description": "A hash of the issue's priority."}
        "closed": {"type": "boolean", "description": "Whether the issue is closed."}
        "updated_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "The issue's `updated_at`, in ms since 1970, or 0 if none was sent."}
        "received_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "When this version reached the cluster, in ms since 1970. It orders versions with the same `updated_at`."}
        "revision": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "Counts the earlier versions."}
      additionalProperties: false

    NewTaskInput:
      description: "Describes a task to add to the board."
      type: "object"
      required: ["id", "title"]
      properties:
        "id": {"type": "string", "description": "An id of your choice that is not yet in `Tasks.Entries`: 1 to 64 of a-z, 0-9 and inner hyphens."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The task's title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The instructions for the agent, as free text. Empty if the title is enough."}
        "after": {"type": "array", "items": {"type": "string"}, "maxItems": 800, "description": "The distinct ids of the tasks that this one depends on, from `Tasks.Entries` or from the same inputs. Cycles are refused."}
        "priority": {"type": "integer", "minimum": 0, "maximum": 4, "description": "The priority that you choose, from 0 (most urgent) to 4. 2 is normal. The default is `2`."}
        "labels": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 8, "description": "Labels of your choice. A pool of agents takes the task only if it has them all, and `role:ROLE` reserves it for that role of a council."}
        "files": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "maxItems": 32, "description": "The paths in the repository that you expect the task to change. They are only a hint."}
        "source": {"type": "string", "maxLength": 512, "description": "Where the task comes from, such as the URL of its issue. Empty means none."}
        "outside": {"type": "boolean", "description": "Whether a stranger may have written the title or the text."}
        "order": {"type": ["integer", "null"], "minimum": 1, "maximum": 9007199254740991, "description": "The position that you choose for the task in the start order, lowest first. Null means the task's `Number` times 1048576."}
        "origin": {"anyOf": [{"$ref": "#/components/schemas/PlanOriginInput"}, {"type": "null"}], "description": "The plan file that the task comes from, or null if there is none. An agent must leave it out."}
        "goal": {"type": "boolean", "description": "Whether the task asks an agent to propose a plan of further tasks. An agent cannot add a goal."}
        "auto_accept": {"type": "boolean", "description": "Whether the goal's plan needs no approval. It may be true only with `goal`, and without `outside`."}
        "issue": {"anyOf": [{"$ref": "#/components/schemas/IssueDetailsInput"}, {"type": "null"}], "description": "The labels and the priority of the task's issue at the forge, or null if it has no issue."}
        "acceptance": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "A shell command of your choice that must fail before the work and pass after it; missing means none. Only an operator may send it, and not for a goal."}
        "ingested": {"anyOf": [{"$ref": "#/components/schemas/IssueVersionInput"}, {"type": "null"}], "description": "The version of the task's issue, or null if the task is not ingested. If it is closed, the task is added as `DROPPED`."}
      additionalProperties: false

    TasksAddedInputs:
      description: "Lists the tasks to add to the board. They may depend on each other."
      type: "object"
      required: ["tasks"]
      properties:
        "tasks": {"type": "array", "items": {"$ref": "#/components/schemas/NewTaskInput"}, "minItems": 1, "maxItems": 1000, "description": "The new tasks, with distinct ids. They are numbered in this order. A proposal may have only 1,000 fields and list items in all, so about 330 tasks fit if each has just an id and a title."}
        "brief": {"type": "string", "description": "The id of the council's brief that the tasks are part of: a key of `Tasks.Entries`, or empty for none. If an agent leaves it out, it is the brief of the tasks that this agent has claimed."}
      additionalProperties: false
      examples: [{"tasks": [{"id": "parser", "title": "Write the GeoJSON parser", "text": "Read points and polygons."}, {"id": "renderer", "title": "Draw the map", "after": ["parser"]}]}]

    TasksAddedStep:
      description: "Adds tasks to the board. Agents may claim each one as soon as the tasks that it depends on are finished. It is signed by the role proposer:execution or agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASKS_ADDED"]}
        "inputs": {"$ref": "#/components/schemas/TasksAddedInputs"}

    TaskEditedInputs:
      description: "Gives a task's new title and text."
      type: "object"
      required: ["task", "title"]
      properties:
        "task": {"type": "string", "description": "The id of an `OPEN` or `STUCK` task: a key of `Tasks.Entries`."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The new title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The whole new instructions, as free text. An empty or missing value erases the current text."}
        "outside": {"type": "boolean", "description": "Whether a stranger may have written the title or the text. Once true, it stays true."}
        "issue": {"anyOf": [{"$ref": "#/components/schemas/IssueDetailsInput"}, {"type": "null"}], "description": "The issue's current labels and priority at the forge; null keeps the recorded ones. It is ignored if the task has no `Issue`."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the revision. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "title": "Write the GeoJSON parser", "text": "Read points, lines and polygons."}]

    TaskEditedStep:
      description: "Changes the description of a task that nobody is working on or has done. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_EDITED"]}
        "inputs": {"$ref": "#/components/schemas/TaskEditedInputs"}

    TaskIssueChangedInputs:
      description: "Gives a new version of a task's issue, and what it changes in the task. A missing field stays as it is."
      type: "object"
      required: ["task", "version"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "version": {"$ref": "#/components/schemas/IssueVersionInput", "description": "The issue as it is now. It replaces the task's `Ingested`."}
        "action": {"type": "string", "description": "`drop` if the issue was closed, `reopen` if a finished task's issue was opened again, or `nothing`. The default is `\"nothing\"`."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The new title, as free text. After the action, the task must be `OPEN`, `STUCK` or `DROPPED`. It then counts as written by a stranger."}
        "text": {"type": "string", "maxLength": 65536, "description": "The whole new instructions, as free text, on the same terms as `title`."}
        "issue": {"$ref": "#/components/schemas/IssueDetailsInput", "description": "The issue's current labels and priority. They may change in any state of the task."}
        "source": {"type": "string", "maxLength": 512, "description": "The issue's address, for a task that has none yet. A task that has one keeps it."}
      additionalProperties: false
      examples: [{"task": "parser", "text": "Read points and lines.", "version": {"key": "9f86d081884c7d65", "revision": 1}}]

    TaskIssueChangedStep:
      description: "Applies the changes of an issue that is ingested again, and records its new version. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_ISSUE_CHANGED"]}
        "inputs": {"$ref": "#/components/schemas/TaskIssueChangedInputs"}

    TaskRevisionInput:
      description: "Describes the changes to one task. A field that is left out stays as it is."
      type: "object"
      required: ["id"]
      properties:
        "id": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`. To send `title`, `text`, `after`, `acceptance` or `drop`, the task must be `OPEN` or `STUCK`, or be reopened here."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The new title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The whole new instructions, as free text."}
        "after": {"type": "array", "items": {"type": "string"}, "maxItems": 800, "description": "The distinct ids of all tasks that this one now depends on, from `Tasks.Entries`. Cycles are refused."}
        "priority": {"type": "integer", "minimum": 0, "maximum": 4, "description": "The new priority that you choose, from 0 (most urgent) to 4. 2 is normal."}
        "labels": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 8, "description": "All labels that a pool of agents now needs to take the task, chosen freely. An empty list removes them."}
        "files": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "maxItems": 32, "description": "All paths in the repository that you now expect the task to change. An empty list removes them."}
        "order": {"type": "integer", "minimum": 1, "maximum": 9007199254740991, "description": "The position that you choose for the task in the start order, lowest first. A task without `Order` is at its `Number` times 1048576."}
        "origin": {"$ref": "#/components/schemas/PlanOriginInput", "description": "The plan file that the task comes from. It replaces the task's whole `Origin`."}
        "drop": {"type": "string", "maxLength": 4096, "description": "If not empty, drops the task and gives the reason, as free text. It cannot be combined with `reopen`."}
        "reopen": {"type": "string", "maxLength": 4096, "description": "If not empty, reopens a `DROPPED` task and gives the reason, as free text. Its failures are reset."}
        "acceptance": {"type": "string", "maxLength": 4096, "description": "A shell command of your choice that must fail before the work and pass after it; empty removes it. Only an operator may send this field."}
      additionalProperties: false

    TasksRevisedInputs:
      description: "Lists changes to tasks. Either all of them are made, or none."
      type: "object"
      required: ["tasks"]
      properties:
        "tasks": {"type": "array", "items": {"$ref": "#/components/schemas/TaskRevisionInput"}, "minItems": 1, "maxItems": 1000, "description": "Your changes, with at most one item for each task. A proposal may have only 1,000 fields and list items in all, so about 330 items fit if each has just an id and one change."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the revision. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"tasks": [{"id": "renderer", "title": "Draw the map as SVG", "priority": 1}]}]

    TasksRevisedStep:
      description: "Updates tasks to match a changed plan. Tasks on which work has begun are neither reworded nor dropped. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASKS_REVISED"]}
        "inputs": {"$ref": "#/components/schemas/TasksRevisedInputs"}

    TasksConfiguredInputs:
      description: "Sets the board's branches, its check, and how many approvals and tries a task has. A field that is left out stays as it is."
      type: "object"
      properties:
        "base": {"type": "string", "maxLength": 200, "description": "The name of the branch on which you want agents to begin, such as `main`. Empty means not set."}
        "target": {"type": "string", "maxLength": 200, "description": "The name of the branch into which you want accepted work merged. Empty means `swoosh/merged`."}
        "check": {"type": "string", "maxLength": 4096, "description": "A shell command of your choice that must succeed before work is merged. Empty checks nothing."}
        "approvals": {"type": "integer", "minimum": 0, "maximum": 64, "description": "How many approvals by agents you require for a submission; one by an operator is always enough. With 0, a board without a council accepts work at once, unless it has `holds`."}
        "tries": {"type": "integer", "minimum": 1, "maximum": 1000, "description": "The retry limit that you choose: after this many failed attempts, a task waits for a person."}
      additionalProperties: false
      examples: [{"base": "main", "target": "swoosh/merged", "check": "make test", "approvals": 1, "tries": 3}]

    TasksConfiguredStep:
      description: "An operator sets the branch for accepted work, the check that it must pass, and the number of approvals that it needs. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["TASKS_CONFIGURED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/TasksConfiguredInputs"}, {"type": "null"}]}

    TaskBranchesSetInputs:
      description: "Names the board's base branch and target branch."
      type: "object"
      required: ["base"]
      properties:
        "base": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The name of the branch on which you want agents to begin, such as `main`."}
        "target": {"type": "string", "maxLength": 200, "description": "The name of the branch into which you want accepted work merged; empty means `swoosh/merged`. It is ignored if `Tasks.Rules.Target` is already set."}
      additionalProperties: false
      examples: [{"base": "main", "target": "swoosh/merged"}]

    TaskBranchesSetStep:
      description: "Sets the branches of a board that has none, such as that of a project which a webhook has created. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_BRANCHES_SET"]}
        "inputs": {"$ref": "#/components/schemas/TaskBranchesSetInputs"}

    SharedAnswerInput:
      description: "Gives a question and its answer, which the agents of every task get."
      type: "object"
      required: ["question", "answer"]
      properties:
        "question": {"type": "string", "maxLength": 4096, "description": "The question, as free text, which may be empty. The state keeps the first 300 characters."}
        "answer": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The answer, as free text."}
      additionalProperties: false

    TaskRulesChangedInputs:
      description: "Changes the board's rules that `TASKS_CONFIGURED` does not set. A rule that is left out stays as it is."
      type: "object"
      properties:
        "follow_ups": {"type": ["integer", "null"], "minimum": 0, "maximum": 2147483647, "description": "How many tasks you let agents add in total, including the `Tasks.FollowUps` so far. 0 allows none, and null any number."}
        "answers": {"type": "array", "items": {"$ref": "#/components/schemas/SharedAnswerInput"}, "maxItems": 16, "description": "All answers that you want the agents of every task to get. The list replaces `Tasks.Rules.Answers`."}
        "setup": {"type": "string", "maxLength": 4096, "description": "A shell command of your choice that prepares each workspace. Empty removes it."}
        "protected": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 64, "description": "Your gitignore-style patterns of the paths whose change needs a person's approval. The list replaces `Tasks.Rules.Protected`."}
        "caches": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "The ignored folders that you want kept from one check to the next, replacing `Tasks.Rules.Caches`. Each is a relative path without a trailing slash, and no part may be empty, `.`, `..` or `.git`."}
      additionalProperties: false
      examples: [{"setup": "uv sync", "protected": [".github/"], "follow_ups": 10}]

    TaskRulesChangedStep:
      description: "An operator sets the setup command, protected paths, caches, the limit on follow-up tasks or shared answers. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_RULES_CHANGED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/TaskRulesChangedInputs"}, {"type": "null"}]}

    TaskClaimedInputs:
      description: "Names the task and the agent, and says how long the claim lasts unless it is extended."
      type: "object"
      required: ["task", "agent", "lease_ms"]
      properties:
        "task": {"type": "string", "description": "The id of an `OPEN` task that waits for no other: a key of `Tasks.Entries`."}
        "agent": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name that the agent chooses for itself. The claim belongs to your principal, not to this name."}
        "lease_ms": {"type": "integer", "minimum": 1000, "maximum": 86400000, "description": "How long you want the claim to last, in milliseconds from now. `TASK_RENEWED` extends it."}
      additionalProperties: false
      examples: [{"task": "parser", "agent": "ada", "lease_ms": 60000}]

    TaskClaimedStep:
      description: "An agent claims an open task, which no other agent can then claim. Refused while agents are paused or a budget is spent. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_CLAIMED"]}
        "inputs": {"$ref": "#/components/schemas/TaskClaimedInputs"}

    UsageReportInput:
      description: "Reports what an attempt has used. A figure that is left out is unknown."
      type: "object"
      properties:
        "input_tokens": {"type": ["integer", "null"], "minimum": 0, "maximum": 9007199254740991, "description": "The input tokens that the agent reports, including `cached_tokens`. Null means unknown."}
        "output_tokens": {"type": ["integer", "null"], "minimum": 0, "maximum": 9007199254740991, "description": "The output tokens that the agent reports. Null means unknown."}
        "cached_tokens": {"type": ["integer", "null"], "minimum": 0, "maximum": 9007199254740991, "description": "How many of the input tokens the agent reports as cached. Null means unknown."}
        "cost_micros": {"type": ["integer", "null"], "minimum": 0, "maximum": 9007199254740991, "description": "The cost that the agent reports, in millionths of a US dollar. Null means unknown."}
      additionalProperties: false

    TaskRenewedInputs:
      description: "Extends an agent's claim on a task, and reports its progress."
      type: "object"
      required: ["task", "lease_ms"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you have claimed: a key of `Tasks.Entries`."}
        "lease_ms": {"type": "integer", "minimum": 1000, "maximum": 86400000, "description": "How long you want the claim to last, in milliseconds from now. It replaces the remaining time."}
        "note": {"type": "string", "maxLength": 4096, "description": "The agent's progress, as free text. Empty keeps the previous note."}
        "usage": {"$ref": "#/components/schemas/UsageReportInput", "description": "The attempt's total usage so far, not the increase. A figure lower than an earlier one is ignored."}
        "messages": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The `Number` of the last of `Tasks.Entries[task].Messages` that the agent has received, or 0 for none."}
        "withdraws": {"type": "boolean", "description": "Whether the agent no longer waits for an answer to its open request."}
      additionalProperties: false
      examples: [{"task": "parser", "lease_ms": 60000, "note": "Running the tests", "usage": {"input_tokens": 12000, "output_tokens": 800}}]

    TaskRenewedStep:
      description: "The agent's heartbeat. It extends the claim, and reports the usage so far. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_RENEWED"]}
        "inputs": {"$ref": "#/components/schemas/TaskRenewedInputs"}

    TaskSentBackInputs:
      description: "Says why the work goes back to the agent that still has the task."
      type: "object"
      required: ["task", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you have claimed: a key of `Tasks.Entries`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "How the work failed, as free text for later attempts."}
      additionalProperties: false
      examples: [{"task": "parser", "reason": "The check fails in test_empty_polygon."}]

    TaskSentBackStep:
      description: "The work has failed the check or its acceptance command before the review. That counts as a failed attempt, and the same agent continues. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_SENT_BACK"]}
        "inputs": {"$ref": "#/components/schemas/TaskSentBackInputs"}

    AttemptReportInput:
      description: "Holds an agent's report about its attempt at a task."
      type: "object"
      required: ["number"]
      properties:
        "number": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The attempt's number, from 1: `Tasks.Entries[task].Claims` as it was right after your claim. A review has the number of the attempt that it reviewed."}
        "base": {"type": "string", "description": "The full git hash of the commit on which the attempt began. Empty means unknown."}
        "merges": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many tasks in `Tasks.Entries` were finished when the attempt began. Count those that were `MERGED`, `DROPPED`, or `ACCEPTED` without a commit."}
        "wrote": {"type": "boolean", "description": "False if the agent has changed nothing. An agent that has is an author, and may not review the task. The default is `true`."}
        "usage": {"$ref": "#/components/schemas/UsageReportInput", "description": "The usage of the whole attempt, including what its heartbeats have reported."}
        "transcript": {"type": "string", "description": "The plain SHA-256 of the agent's raw output, as `sha256-` and 64 lower-case hex digits. Empty means none."}
        "messages": {"type": ["integer", "null"], "minimum": 0, "maximum": 2147483647, "description": "The `Number` of the last of `Tasks.Entries[task].Messages` that the agent has received, or 0 for none. A submission is refused if there is a later message, unless this is null."}
        "kind": {"type": "string", "maxLength": 128, "description": "Your name for the agent's program, such as `claude`. Empty means unknown."}
      additionalProperties: false

    TaskDraftInput:
      description: "Describes a task in the plan for a goal."
      type: "object"
      required: ["id", "title"]
      properties:
        "id": {"type": "string", "description": "An id of your choice, new on the board and unique in the plan: 1 to 64 of a-z, 0-9 and inner hyphens."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The task's title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The instructions for the agent, as free text. Empty if the title is enough."}
        "after": {"type": "array", "items": {"type": "string"}, "maxItems": 800, "description": "The distinct ids of the tasks that this one depends on, from `Tasks.Entries` or from the same plan. Cycles are refused."}
        "priority": {"type": "integer", "minimum": 0, "maximum": 4, "description": "The priority that you choose, from 0 (most urgent) to 4. 2 is normal. The default is `2`."}
        "labels": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 8, "description": "Labels of your choice. A pool of agents takes the task only if it has them all, and `role:ROLE` reserves it for that role of a council."}
        "files": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "maxItems": 32, "description": "The paths in the repository that you expect the task to change. They are only a hint."}
        "acceptance": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "A shell command of your choice that must fail before the work and pass after it; missing means none. It is run only if an operator sends it with `TASK_JUDGED`, and is otherwise a suggestion."}
      additionalProperties: false

    FindingInput:
      description: "Reports something that was noticed about a submission."
      type: "object"
      required: ["kind"]
      properties:
        "kind": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A kind from docs/reference/findings.md, such as `tests_changed`. Other words are accepted too."}
        "subjects": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 300}, "maxItems": 8, "description": "The first few tests, files or commands that the finding concerns, as free text."}
        "more": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many further subjects you have left out of `subjects`."}
      additionalProperties: false

    EvidenceRunInput:
      description: "Reports one result of testing a submission."
      type: "object"
      required: ["kind", "outcome"]
      properties:
        "kind": {"type": "string", "minLength": 1, "maxLength": 128, "description": "Which command ran on which files: a kind from docs/reference/findings.md#test-runs, such as `base` or `submission`. Other words are accepted too."}
        "outcome": {"type": "string", "minLength": 1, "maxLength": 128, "description": "An outcome from docs/reference/findings.md#test-runs, such as `passed` or `failed`. Other words are accepted too."}
        "tests_passed": {"type": ["integer", "null"], "minimum": 0, "maximum": 2147483647, "description": "How many tests the test runner reported as passed, or null if it reported no individual tests."}
        "starts": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How often you ran the command for this submission. 0 if the result was already known."}
        "duration_ms": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "How long those runs took, in milliseconds. 0 if the result was already known."}
      additionalProperties: false

    UnpushedSubmissionInput:
      description: "Names the machine that has a submitted commit, and says why the shared remote lacks that commit."
      type: "object"
      required: ["machine", "cause", "reason"]
      properties:
        "machine": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Your name for the machine that has the commit."}
        "cause": {"type": "string", "description": "`withheld` (the work seems to contain a secret or changes a CI file, so an operator must allow the push) or `refused` (the remote refuses pushes from this machine)."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The scan's findings or the remote's error message, as free text."}
      additionalProperties: false

    RemarkReplyInput:
      description: "Holds a reply to a comment or a review at the task's pull request."
      type: "object"
      required: ["to"]
      properties:
        "to": {"type": "string", "maxLength": 128, "description": "The id of the comment or review: a key of `Tasks.Entries[task].Handled.Latest`. Empty for what you say about your update as a whole."}
        "text": {"type": "string", "maxLength": 4096, "description": "The reply, as free text. Empty if the agent has got the remark, and has not replied."}
      additionalProperties: false

    TaskDoneInputs:
      description: "Submits a commit, or the address of a result outside the repository, and says how the work was tested."
      type: "object"
      required: ["task"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you claimed: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The full git hash of your commit: 40 or 64 lower-case hex digits. Empty if there is nothing to merge."}
        "branch": {"type": "string", "maxLength": 200, "description": "The name of the branch on which you have put the commit. Empty means none."}
        "evidence": {"type": "string", "maxLength": 512, "description": "The address of a result outside the repository, in a form of your choice. Required if `commit` is empty."}
        "note": {"type": "string", "maxLength": 4096, "description": "The agent's summary of the work, as free text."}
        "holds": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "The reasons why only a person may approve the submission, as free text. Empty if you have none."}
        "remarks": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "What a reviewer should look at, as free text."}
        "attempt": {"anyOf": [{"$ref": "#/components/schemas/AttemptReportInput"}, {"type": "null"}], "description": "Your report about the attempt that ends here, or null for none."}
        "signature": {"type": "string", "description": "Your Ed25519 signature of the `task-submission` statement, as 128 lower-case hex digits, or empty. Nodes do not verify it; it goes into the merge's receipt (docs/reference/receipt-format.md#the-receipt-of-a-merge)."}
        "proposal": {"type": "array", "items": {"$ref": "#/components/schemas/TaskDraftInput"}, "maxItems": 50, "description": "The tasks that you propose as the plan for a goal; empty for any other task. With a plan, leave out `commit` and send `evidence`, such as `plan:1`."}
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/FindingInput"}, "maxItems": 32, "description": "What your tests and the diff have shown, with at most one item of each `kind`."}
        "runs": {"type": "array", "items": {"$ref": "#/components/schemas/EvidenceRunInput"}, "maxItems": 16, "description": "How you tested the submission, with at most one item of each `kind`."}
        "base": {"type": "string", "description": "The full git hash of the commit from which the submitted change is measured. Empty means unknown."}
        "change": {"type": "string", "description": "The id of the difference between `base` and `commit`, as 64 lower-case hex digits without a prefix, or empty. It requires `base`; compute it as in docs/reference/receipt-format.md#the-receipt-of-a-change."}
        "unpushed": {"anyOf": [{"$ref": "#/components/schemas/UnpushedSubmissionInput"}, {"type": "null"}], "description": "Why only your machine has the commit, or null if no push is pending. It requires `commit`, and for the cause `withheld` also `holds`."}
        "subject": {"type": "string", "maxLength": 200, "description": "The agent's subject for the whole change, as one line of free text. Empty means none."}
        "replies": {"type": "array", "items": {"$ref": "#/components/schemas/RemarkReplyInput"}, "maxItems": 128, "description": "The agent's replies to remarks at the task's pull request, with at most one item for each `to`."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "branch": "parser", "note": "The parser reads points and polygons.", "attempt": {"number": 1, "base": "4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b"}}]

    TaskDoneStep:
      description: "The agent submits its work, as a commit or as a link to the result. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DONE"]}
        "inputs": {"$ref": "#/components/schemas/TaskDoneInputs"}

    TaskDoneLateInputs:
      description: "Names the commit with the work and its branch, or else the address of a result that is not in the repository."
      type: "object"
      required: ["task"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you claimed: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The full git hash of your commit: 40 or 64 lower-case hex digits. Empty if there is nothing to merge."}
        "branch": {"type": "string", "maxLength": 200, "description": "The name of the branch on which you have put the commit. Empty means none."}
        "evidence": {"type": "string", "maxLength": 512, "description": "The address of a result outside the repository, in a form of your choice. Required if `commit` is empty."}
        "note": {"type": "string", "maxLength": 4096, "description": "The agent's summary of the work, as free text."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
      additionalProperties: false
      examples: [{"task": "parser", "evidence": "ucxl://ada:developer@atlas:parser/*^/result.md", "note": "The parser reads points and polygons."}]

    TaskDoneLateStep:
      description: "A caller of WHOOSH's routes submits its work after its claim has ended, if nobody has claimed the task since. It may replace a repeat of rejected work. It is signed by the role agent."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DONE_LATE"]}
        "inputs": {"$ref": "#/components/schemas/TaskDoneLateInputs"}

    TaskReturnedInputs:
      description: "Says why a task is given back. Unless the claim's owner or an operator signs, the attempt is recorded as interrupted by a lost lease."
      type: "object"
      required: ["task", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of a `CLAIMED` task: a key of `Tasks.Entries`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the attempt ended, as free text. For the outcome `question`, this is the question."}
        "failed": {"type": "boolean", "description": "Whether the attempt has failed. It may be true only if `outcome` is empty or `failed`."}
        "outcome": {"type": "string", "description": "How the attempt ended: `failed`, `blocked`, `question`, `unavailable` or `interrupted`. Empty means `failed` if the field `failed` is true, and otherwise `interrupted`."}
        "cause": {"type": "string", "description": "Why the agent was unavailable or interrupted: `login`, `limit`, `outage`, `machine`, `unknown`, `stopped`, `sleep`, `lease`, `budget` or `pause`. Empty means none."}
        "needs": {"type": "array", "items": {"type": "string"}, "maxItems": 64, "description": "For `blocked`, the ids from `Tasks.Entries` to add to the task's dependencies. An id that is unknown or would create a cycle is skipped."}
        "until_merges": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "For `blocked`, the total number of finished tasks on the board at which to try again, such as `attempt.merges` plus 1. 0 waits for none."}
        "until_ms": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "For `unavailable`, when the agent expects to work again, in milliseconds since 1970. 0 means unknown."}
        "attempt": {"anyOf": [{"$ref": "#/components/schemas/AttemptReportInput"}, {"type": "null"}], "description": "Your report about the attempt that ends here, or null for none. Only the claim's owner may send one."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the attempt. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "outcome": "question", "reason": "Should the parser accept 3D coordinates?", "attempt": {"number": 1, "wrote": false}}]

    TaskReturnedStep:
      description: "An attempt has ended without a submission, or its claim has expired. Only a failure counts toward the task's retry limit. It is signed by the role agent or node or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_RETURNED"]}
        "inputs": {"$ref": "#/components/schemas/TaskReturnedInputs"}

    TaskAttemptRecordedInputs:
      description: "Reports a review, or an attempt whose claim has already ended."
      type: "object"
      required: ["task", "role", "agent", "outcome", "started_ms", "attempt"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "role": {"type": "string", "description": "What the agent was run for: `work` or `review`. If the work is already recorded as interrupted, only `attempt` and `cause` update that record."}
        "agent": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name that the agent chooses for itself."}
        "outcome": {"type": "string", "description": "How the attempt ended: `submitted` (for a review, a verdict was given), `failed`, `blocked`, `question`, `unavailable`, `interrupted` or `conflict`."}
        "started_ms": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "When the attempt began by your clock, in milliseconds since 1970."}
        "attempt": {"$ref": "#/components/schemas/AttemptReportInput", "description": "The agent's report. Its `number` must name a claim that has ended, and for `work` one of your own."}
        "cause": {"type": "string", "description": "Why the agent was unavailable or interrupted: `login`, `limit`, `outage`, `machine`, `unknown`, `stopped`, `sleep`, `lease`, `budget` or `pause`. Empty means none."}
        "reason": {"type": "string", "maxLength": 4096, "description": "Why the attempt ended, as free text. The state keeps the first 300 characters."}
      additionalProperties: false
      examples: [{"task": "parser", "role": "review", "agent": "bo", "outcome": "submitted", "started_ms": 1767614400000, "attempt": {"number": 1, "wrote": false, "usage": {"input_tokens": 9000, "output_tokens": 300}}}]

    TaskAttemptRecordedStep:
      description: "An agent reports a review, or an attempt whose claim had already ended. The task keeps its state. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_ATTEMPT_RECORDED"]}
        "inputs": {"$ref": "#/components/schemas/TaskAttemptRecordedInputs"}

    TaskAnsweredInputs:
      description: "Answers the question that a task waits for."
      type: "object"
      required: ["task", "answer"]
      properties:
        "task": {"type": "string", "description": "The id of a `STUCK` task whose `Wait.Outcome` is `question`: a key of `Tasks.Entries`."}
        "answer": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Your answer to the question in `Tasks.Entries[task].Wait.Reason`, as free text."}
        "for_all": {"type": "boolean", "description": "Whether the agents of every task get the answer. It is then also added to `Tasks.Rules.Answers`."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the question. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "answer": "Yes, but ignore the altitude."}]

    TaskAnsweredStep:
      description: "A person answers an agent's question. The task is open again, and the next attempt gets the answer. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_ANSWERED"]}
        "inputs": {"$ref": "#/components/schemas/TaskAnsweredInputs"}

    LineCommentInput:
      description: "Holds a comment on a line or a file of a submission."
      type: "object"
      required: ["file", "line", "text"]
      properties:
        "file": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The file's path in the repository."}
        "line": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The line's number in the file, from 1. 0 means the whole file."}
        "text": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The comment, as free text."}
        "quote": {"type": "string", "maxLength": 1000, "description": "The code that the comment refers to, copied from the file. Empty means none."}
        "removed": {"type": "boolean", "description": "Whether `line` refers to the file before the change, and not to the submitted file."}
      additionalProperties: false

    TaskJudgedInputs:
      description: "Gives a verdict on exactly the named commit (or evidence) of a task."
      type: "object"
      required: ["task", "commit", "verdict"]
      properties:
        "task": {"type": "string", "description": "The id of a `DONE` task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The submission that you reviewed. Copy `Tasks.Entries[task].Commit`, or the task's `Evidence` if that is empty."}
        "verdict": {"type": "string", "description": "Your verdict: `approve` or `reject`."}
        "reason": {"type": "string", "maxLength": 4096, "description": "The reason for your verdict, as free text. A rejection requires one."}
        "signature": {"type": "string", "description": "For an approval, your Ed25519 signature of the `task-verdict` statement, as 128 lower-case hex digits, or empty. Nodes do not verify it; it goes into the merge's receipt (docs/reference/receipt-format.md#the-receipt-of-a-merge)."}
        "tasks": {"type": "array", "items": {"$ref": "#/components/schemas/TaskDraftInput"}, "maxItems": 50, "description": "Only for an operator's approval of a goal's plan: the tasks to add instead of `Tasks.Entries[task].Goal.Proposal`. If it is empty, the proposed tasks are added, but their acceptance commands are not run."}
        "comments": {"type": "array", "items": {"$ref": "#/components/schemas/LineCommentInput"}, "maxItems": 50, "description": "Your comments on lines or files, for the next attempt. Only a rejection may have any."}
        "report": {"$ref": "#/components/schemas/StepReportInput", "description": "The whole text, if the other inputs have only its beginning, and the artifacts. It may have 458752 bytes as canonical JSON. It is stored beside the state, and `GET /reports/{seq}` returns it."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the submission. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "verdict": "approve", "reason": "The tests cover both shapes."}]

    TaskJudgedStep:
      description: "A reviewer approves or rejects the submission. Except for operators, nobody may judge work that they wrote part of. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_JUDGED"]}
        "inputs": {"$ref": "#/components/schemas/TaskJudgedInputs"}

    TaskHeldInputs:
      description: "Names a submission that needs another approval, and says why."
      type: "object"
      required: ["task", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of a `DONE` or `ACCEPTED` task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The submitted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "holds": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "Further reasons why only a person may approve the submission, as free text. A new one voids the approvals of operators, who have not seen it. Empty if the submission only lacks valid approvals."}
        "withhold": {"type": "boolean", "description": "Whether an operator must also allow the push, if the submission is not pushed yet. True requires `holds`."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "holds": ["it changes protected paths: migrations/2.sql"]}]

    TaskHeldStep:
      description: "The rules or an approver's key have changed since the submission, so it needs another approval. That is no failed attempt. It is signed by the role proposer:execution or agent or registrar or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_HELD"]}
        "inputs": {"$ref": "#/components/schemas/TaskHeldInputs"}

    TaskPushAllowedInputs:
      description: "Names a task's submitted commit that has not been pushed to the shared remote yet."
      type: "object"
      required: ["task", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of a `DONE` or `ACCEPTED` task that has `Unpushed`: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The submitted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the submission. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24"}]

    TaskPushAllowedStep:
      description: "An operator lets a withheld submission be pushed to the shared remote. That does not approve it. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_PUSH_ALLOWED"]}
        "inputs": {"$ref": "#/components/schemas/TaskPushAllowedInputs"}

    TaskPushedInputs:
      description: "Names the submission, and the branch of the shared remote that has it now."
      type: "object"
      required: ["task", "commit", "branch"]
      properties:
        "task": {"type": "string", "description": "The id of a `DONE` or `ACCEPTED` task that has `Unpushed`: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The submitted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "branch": {"type": "string", "maxLength": 200, "description": "The name of the shared remote's branch to which you have pushed the commit."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "branch": "parser"}]

    TaskPushedStep:
      description: "A submission that was only on its agent's machine has been pushed to the shared remote. It is signed by the role agent or registrar or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_PUSHED"]}
        "inputs": {"$ref": "#/components/schemas/TaskPushedInputs"}

    TaskPushFailedInputs:
      description: "Says why the remote has refused the submission."
      type: "object"
      required: ["task", "commit", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of a `DONE` or `ACCEPTED` task that has `Unpushed`: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The submitted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The remote's error message, as free text."}
        "failed": {"type": "boolean", "description": "Whether the work itself is the cause, which counts a failed attempt and reopens the task. Otherwise the submission keeps waiting for its push."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "reason": "data/world.json exceeds the remote's size limit.", "failed": true}]

    TaskPushFailedStep:
      description: "The remote refuses a submission that waits for its push. If the work is the cause, the task is open again. It is signed by the role agent or registrar or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_PUSH_FAILED"]}
        "inputs": {"$ref": "#/components/schemas/TaskPushFailedInputs"}

    TaskDelayedInputs:
      description: "Says why a task's accepted commit is not merged yet."
      type: "object"
      required: ["task", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of an `ACCEPTED` task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The accepted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "reason": {"type": "string", "maxLength": 4096, "description": "What delays the merge, as free text. Leave out this and `cause` once nothing delays it any more."}
        "cause": {"type": ["string", "null"], "minLength": 1, "maxLength": 128, "description": "A reason code of your choice, such as `target_checked_out`, or null for none."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "reason": "The target branch is checked out.", "cause": "target_checked_out"}]

    TaskDelayedStep:
      description: "Records why an accepted task cannot be merged yet, so that everybody can see the reason. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DELAYED"]}
        "inputs": {"$ref": "#/components/schemas/TaskDelayedInputs"}

    TaskMergedInputs:
      description: "Reports the merge of a task's accepted commit."
      type: "object"
      required: ["task", "commit", "merged"]
      properties:
        "task": {"type": "string", "description": "The id of an `ACCEPTED` task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The accepted commit. Copy it from `Tasks.Entries[task].Commit`."}
        "merged": {"type": "string", "description": "The full git hash of the target branch's commit that contains the work."}
        "check": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The `Number` of a passed check in `Tasks.Entries[task].Checks`. 0 records the merge as unchecked."}
        "pull_request": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "`Tasks.Entries[task].PullRequest.Number` if the forge has merged that pull request, and otherwise 0."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "merged": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "check": 1}]

    TaskMergedStep:
      description: "The accepted commit has been merged into the target branch. It counts as checked if the step names a check that it passed. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_MERGED"]}
        "inputs": {"$ref": "#/components/schemas/TaskMergedInputs"}

    TaskReopenedInputs:
      description: "Says why a task is reopened."
      type: "object"
      required: ["task", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of a task that is neither `OPEN` nor `CLAIMED`, or whose `Wait.Outcome` is `blocked`: a key of `Tasks.Entries`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the task is reopened, as free text for the next attempt."}
        "failed": {"type": "boolean", "description": "Whether to count a failed attempt. If an operator sets neither this nor `conflict`, the task's failures are reset."}
        "commit": {"type": "string", "description": "A copy of `Tasks.Entries[task].Commit`, to reopen the task only while that commit is accepted and not merged. Empty sets no such condition."}
        "conflict": {"type": "boolean", "description": "Whether the commit no longer merges cleanly. True requires `commit`, and excludes `failed`."}
        "files": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "The paths of the conflicting files, as git reports them. Send them only with `conflict`."}
        "fails_with": {"type": "string", "description": "The id of a merged task in `Tasks.Entries` together with which the commit fails the check, although it passes alone, or empty. Send it only with `failed`."}
        "cause": {"type": "string", "description": "The kind of conflict: `files`, `discarded_work`, `dropped_base`, `pushed_commits`, or empty. It requires `conflict` and `against`, and a repeat with the same `against` counts as a failed attempt."}
        "against": {"type": "string", "description": "The full git hash of the other commit, required with `cause` and otherwise empty. It is the target branch's oldest change to the files that the submission lacks (`files`), the discarded tip (`discarded_work`), the base that the branch lacks (`dropped_base`), or a person's commit in the pull request (`pushed_commits`)."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the attempt. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "reason": "The work conflicts with the target branch.", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "conflict": true, "files": ["atlas/parser.py"]}]

    TaskReopenedStep:
      description: "Makes a task open again, because its merge or check failed, or because a person wants it done again. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_REOPENED"]}
        "inputs": {"$ref": "#/components/schemas/TaskReopenedInputs"}

    TaskDroppedInputs:
      description: "Says why a task is dropped."
      type: "object"
      required: ["task", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of a task that is neither `MERGED` nor `DROPPED`: a key of `Tasks.Entries`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the task is no longer wanted, as free text."}
        "failed": {"type": "boolean", "description": "Leave it out. It counts only in statecharts 3 and 4, which also use these inputs to give a task back."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the attempt. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "renderer", "reason": "A library will draw the map."}]

    TaskDroppedStep:
      description: "Drops a task that is no longer wanted. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DROPPED"]}
        "inputs": {"$ref": "#/components/schemas/TaskDroppedInputs"}

    TaskStoppedInputs:
      description: "Says why a task must wait until a person opens it again."
      type: "object"
      required: ["task", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of an `OPEN` or `CLAIMED` task: a key of `Tasks.Entries`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you stop the task, as free text."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the attempt. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "reason": "The file format is about to change."}]

    TaskStoppedStep:
      description: "A person stops the work on a task. The task waits until somebody retries it. That does not count as a failed attempt. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_STOPPED"]}
        "inputs": {"$ref": "#/components/schemas/TaskStoppedInputs"}

    TaskMessagedInputs:
      description: "Holds a person's message for the agent that works on a task, and for every agent that works on the task later."
      type: "object"
      required: ["task", "text"]
      properties:
        "task": {"type": "string", "description": "The id of an `OPEN`, `CLAIMED` or `STUCK` task: a key of `Tasks.Entries`."}
        "text": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The message, as free text."}
      additionalProperties: false
      examples: [{"task": "parser", "text": "Report the line number in each error."}]

    TaskMessagedStep:
      description: "A person sends a message to the agent that works on the task. Later attempts get the message too. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_MESSAGED"]}
        "inputs": {"$ref": "#/components/schemas/TaskMessagedInputs"}

    OfferedChoiceInput:
      description: "Describes one of the answers that an agent offers a person to choose from."
      type: "object"
      required: ["id", "label"]
      properties:
        "id": {"type": "string", "minLength": 1, "maxLength": 128, "description": "An id of your choice. `Tasks.Entries[task].Request.Answer` has it once the person chooses this answer."}
        "label": {"type": "string", "minLength": 1, "maxLength": 128, "description": "What the person sees, as free text."}
        "allows": {"type": "boolean", "description": "Whether choosing this answer grants the agent a permission."}
      additionalProperties: false

    TaskRequestMadeInputs:
      description: "Holds a question or a request for permission that a running agent sends to a person. It replaces the agent's earlier request."
      type: "object"
      required: ["task", "kind", "text"]
      properties:
        "task": {"type": "string", "description": "The id of the task that you have claimed: a key of `Tasks.Entries`."}
        "kind": {"type": "string", "description": "The kind of request: `permission` or `question`."}
        "text": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What the agent asks, as free text."}
        "detail": {"type": "string", "maxLength": 4096, "description": "The command or change that the request concerns, as free text. Empty means none."}
        "choices": {"type": "array", "items": {"$ref": "#/components/schemas/OfferedChoiceInput"}, "maxItems": 16, "description": "The answers that you offer, with distinct ids. Empty allows any text as the answer."}
      additionalProperties: false
      examples: [{"task": "parser", "kind": "permission", "text": "May I add a dependency?", "detail": "uv add shapely", "choices": [{"id": "allow", "label": "Allow", "allows": true}, {"id": "deny", "label": "Deny"}]}]

    TaskRequestMadeStep:
      description: "A running agent asks for a permission or an answer, and keeps its claim while it waits. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_REQUEST_MADE"]}
        "inputs": {"$ref": "#/components/schemas/TaskRequestMadeInputs"}

    TaskRequestAnsweredInputs:
      description: "Answers the open request of a running agent."
      type: "object"
      required: ["task", "attempt", "number", "answer"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "attempt": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the running attempt. Copy it from `Tasks.Entries[task].Claims`."}
        "number": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of the request. Copy it from `Tasks.Entries[task].Request.Number`."}
        "answer": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The `Id` of one of `Tasks.Entries[task].Request.Choices`, or free text if there are none."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the question. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "attempt": 1, "number": 1, "answer": "allow"}]

    TaskRequestAnsweredStep:
      description: "A person answers the request of a running agent. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_REQUEST_ANSWERED"]}
        "inputs": {"$ref": "#/components/schemas/TaskRequestAnsweredInputs"}

    BudgetLimitsInput:
      description: "Gives the token limit and the cost limit of a budget. If both are left out, the budget is removed."
      type: "object"
      properties:
        "tokens": {"type": ["integer", "null"], "minimum": 1, "maximum": 9007199254740991, "description": "The limit that you choose for the sum of input and output tokens. Null means no limit."}
        "cost_micros": {"type": ["integer", "null"], "minimum": 1, "maximum": 9007199254740991, "description": "The limit that you choose for the cost, in millionths of a US dollar. Null means no limit."}
      additionalProperties: false

    BudgetsSetInputs:
      description: "Sets the budget of each task, and that of each day. A budget that is left out stays as it is."
      type: "object"
      properties:
        "task": {"$ref": "#/components/schemas/BudgetLimitsInput", "description": "Your budget for each task, over its attempts and reviews. It replaces both limits, so `{}` removes it."}
        "day": {"$ref": "#/components/schemas/BudgetLimitsInput", "description": "Your budget for the project on each day in UTC. It replaces both limits, so `{}` removes it."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the budgets. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": {"tokens": 2000000}, "day": {"cost_micros": 50000000}}]

    BudgetsSetStep:
      description: "An operator limits the tokens or the money that each task, and each day, may use. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["BUDGETS_SET"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/BudgetsSetInputs"}, {"type": "null"}]}

    AgentsPausedInputs:
      description: "Asks for a pause of all agents."
      type: "object"
      properties:
        "now": {"type": "boolean", "description": "Whether you want running attempts to stop too. Otherwise they may finish, unless an earlier pause stops them."}
      additionalProperties: false
      examples: [{"now": true}]

    AgentsPausedStep:
      description: "No new attempt begins until the agents are resumed. Verdicts and merges continue. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["AGENTS_PAUSED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/AgentsPausedInputs"}, {"type": "null"}]}

    AgentsResumedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties:
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the pause. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{}]

    AgentsResumedStep:
      description: "Ends the pause, so that agents may claim tasks again. Agents that have paused after an error try again at once. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["AGENTS_RESUMED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/AgentsResumedInputs"}, {"type": "null"}]}

    PoolPauseInput:
      description: "Says why the agents of a pool have paused, and for how long."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the agents have paused, as free text."}
        "until_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "When they will try again, in milliseconds since 1970. 0 means that it is unknown."}
      additionalProperties: false

    AgentsPresentInputs:
      description: "Announces the signer's pool of agents, and replaces that signer's previous announcement."
      type: "object"
      required: ["kind", "role", "lease_ms"]
      properties:
        "kind": {"type": "string", "minLength": 1, "maxLength": 128, "description": "Your name for the agents' program, such as `claude`."}
        "role": {"type": "string", "description": "What the agents do: `work` or `review`."}
        "lease_ms": {"type": "integer", "minimum": 0, "maximum": 86400000, "description": "How long you want the pool to count as present, in milliseconds from now. 0 means that it has left."}
        "size": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of agents in your pool. The default is `1`."}
        "labels": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 8, "description": "Labels of your choice. The pool takes only tasks whose labels are all among these."}
        "available": {"type": "boolean", "description": "False while the agents wait for a login, or for a usage limit to end. The default is `true`."}
        "heartbeats": {"type": "boolean", "description": "True if you renew the lease with facts of the kind `heartbeat`, which leave no record. The first is due within `lease_ms`."}
        "pause": {"anyOf": [{"$ref": "#/components/schemas/PoolPauseInput"}, {"type": "null"}], "description": "Why the agents are not available, for people to read. Null gives no reason."}
      additionalProperties: false
      examples: [{"kind": "claude", "role": "work", "lease_ms": 60000, "size": 3}]

    AgentsPresentStep:
      description: "A pool of agents announces that it is running, or that it stops. Other pools can then leave suitable tasks to it. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["AGENTS_PRESENT"]}
        "inputs": {"$ref": "#/components/schemas/AgentsPresentInputs"}

    RunnersEnabledInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    RunnersEnabledStep:
      description: "An admin gives the project to runners. The helper then leaves it alone, unless its option `--project` names it. It is signed by the role admin."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["RUNNERS_ENABLED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/RunnersEnabledInputs"}, {"type": "null"}]}

    RunnerProblemInput:
      description: "Describes something that keeps the runner from working."
      type: "object"
      required: ["code", "text"]
      properties:
        "code": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A reason code of your choice, such as `forge`."}
        "text": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What has happened and what a person should do, as free text."}
        "command": {"type": "string", "maxLength": 4096, "description": "A command of your choice that helps on the runner. It is only shown. Empty means none."}
      additionalProperties: false

    RunnerReportedInputs:
      description: "Describes the signer as a runner, and replaces its previous report."
      type: "object"
      required: ["lease_ms"]
      properties:
        "lease_ms": {"type": "integer", "minimum": 0, "maximum": 86400000, "description": "How long you want the runner to count as present, in milliseconds from now. 0 means that it has left."}
        "active": {"type": "boolean", "description": "True if you want it to become or stay the active runner. `Tasks.Queue.Runners.Active` shows whether it is."}
        "ready": {"type": "boolean", "description": "False if it can do no work. A runner that is ready may then take over. The default is `true`."}
        "problems": {"type": "array", "items": {"$ref": "#/components/schemas/RunnerProblemInput"}, "maxItems": 8, "description": "All that keeps your runner from working, with distinct codes."}
        "start_command": {"type": "string", "maxLength": 4096, "description": "The command with which you start the runner on its machine. It is only shown. Empty means none."}
        "forge_user": {"type": ["string", "null"], "minLength": 1, "maxLength": 128, "description": "The login of your token's account at the forge. With null, the recorded one stays."}
        "heartbeats": {"type": "boolean", "description": "True if you renew the lease with facts of the kind `heartbeat`, which leave no record. The first is due within `lease_ms`."}
      additionalProperties: false
      examples: [{"lease_ms": 120000, "active": true}]

    RunnerReportedStep:
      description: "A runner renews its lease, takes over from one that is gone, or reports what keeps it from working. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["RUNNER_REPORTED"]}
        "inputs": {"$ref": "#/components/schemas/RunnerReportedInputs"}

    LeasesExpiredInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    LeasesExpiredStep:
      description: "Ends the leases of the runners and pools whose heartbeats have stopped. The leader proposes it by itself. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["LEASES_EXPIRED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/LeasesExpiredInputs"}, {"type": "null"}]}

    CheckStartedInputs:
      description: "Describes a check that a merger has started."
      type: "object"
      required: ["purpose", "timeout_ms"]
      properties:
        "purpose": {"type": "string", "description": "What you check: `batch` (the target branch with submissions), `target` (that branch alone), `commits` (with commits that are not submissions) or `diagnosis` (a failing submission on an older commit of that branch)."}
        "timeout_ms": {"type": "integer", "minimum": 0, "maximum": 31622400000, "description": "Your time limit for the check, in milliseconds from now. After that it counts as over."}
        "tasks": {"type": "array", "items": {"type": "string"}, "maxItems": 64, "description": "The ids of the tasks whose submissions you check, from `Tasks.Entries`. Empty if there are none."}
      additionalProperties: false
      examples: [{"purpose": "batch", "timeout_ms": 600000, "tasks": ["parser"]}]

    CheckStartedStep:
      description: "A merger has started a check. This shows everybody what the merge queue is waiting for. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CHECK_STARTED"]}
        "inputs": {"$ref": "#/components/schemas/CheckStartedInputs"}

    CheckedSubmissionInput:
      description: "Names a task, and the task's submitted commit that a merger's check has included."
      type: "object"
      required: ["task", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The accepted commit. Copy it from `Tasks.Entries[task].Commit`, or the task does not record the check."}
      additionalProperties: false

    CheckFinishedInputs:
      description: "Reports the result of running the setup command and the check on a git tree."
      type: "object"
      required: ["purpose", "tree", "outcome"]
      properties:
        "purpose": {"type": "string", "description": "What you checked: `batch` (the target branch with submissions), `target` (that branch alone), `commits` (with commits that are not submissions) or `diagnosis` (a failing submission on an older commit of that branch)."}
        "tree": {"type": "string", "description": "The checked git tree, from `git rev-parse COMMIT^{tree}`: 40 or 64 lower-case hex digits."}
        "outcome": {"type": "string", "description": "How the check ended: `passed`, `failed` or `setup_failed`."}
        "command": {"type": "string", "maxLength": 4096, "description": "The check command that you ran. It must equal `Tasks.Rules.Check`."}
        "setup": {"type": "string", "maxLength": 4096, "description": "The setup command that you ran. It must equal `Tasks.Rules.Setup`, or be empty if that is missing."}
        "submissions": {"type": "array", "items": {"$ref": "#/components/schemas/CheckedSubmissionInput"}, "maxItems": 64, "description": "The submissions that you merged into the target branch to make the tree, at most one for each task."}
        "duration_ms": {"type": "integer", "minimum": 0, "maximum": 31622400000, "description": "How long the check took, in milliseconds."}
        "output": {"type": "string", "description": "The plain SHA-256 of the commands' output, as `sha256-` and 64 lower-case hex digits. If it is empty, a passed check counts as having run no check command."}
        "failure": {"type": "string", "maxLength": 4096, "description": "The end of the output, as text. It is ignored if the check has passed."}
        "machine": {"type": "string", "maxLength": 32, "description": "A stable id of your choice for the machine that ran the check. A pass after a failure of the same tree on the same machine is marked as flaky."}
      additionalProperties: false
      examples: [{"purpose": "batch", "tree": "62f1c8deb2d04e86c63e902ba41f2e6d5a47f1c9", "outcome": "passed", "command": "make test", "setup": "uv sync", "submissions": [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24"}], "duration_ms": 42000, "output": "sha256-94ac03f75a47f1c9a41f2e6d3f9a1c7ec63e902be80b6d2409d8b75ab2d04e86"}]

    CheckFinishedStep:
      description: "Records whether the project's check passed or failed, and on which git tree. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CHECK_FINISHED"]}
        "inputs": {"$ref": "#/components/schemas/CheckFinishedInputs"}

    TargetMovedInputs:
      description: "Names the target branch's new commit, and the recorded commit that it replaces."
      type: "object"
      required: ["branch", "commit"]
      properties:
        "branch": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The name of the target branch: `Tasks.Rules.Target`, or `swoosh/merged` if that is empty."}
        "commit": {"type": "string", "description": "The full git hash of the target branch's new tip."}
        "previous": {"type": "string", "description": "The recorded commit. Copy it from `Tasks.Queue.Commit`, or leave it empty if that is missing."}
        "foreign": {"type": "array", "items": {"type": "string"}, "maxItems": 16, "description": "The full git hashes of commits on the branch that no merger has made. `TARGET_MOVED` adds them to `Tasks.Queue.Foreign`, and `TARGET_REBUILT` replaces that list."}
        "resets": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of resets that you know of: `Tasks.Queue.Resets`, or 0 if that is missing. It is needed because a reset may leave the recorded commit unchanged."}
      additionalProperties: false
      examples: [{"branch": "swoosh/merged", "commit": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "previous": "4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b", "resets": 0}]

    TargetMovedStep:
      description: "Records the new commit of the target branch. If the branch later loses merged work, a merger restores that work. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TARGET_MOVED"]}
        "inputs": {"$ref": "#/components/schemas/TargetMovedInputs"}

    TargetResetInputs:
      description: "Names the commit to which the target branch is reset, and the work that the branch loses."
      type: "object"
      required: ["branch", "commit", "discarded", "reason"]
      properties:
        "branch": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The name of the target branch: `Tasks.Rules.Target`, or `swoosh/merged` if that is empty."}
        "commit": {"type": "string", "description": "The full git hash of the commit to which you want the branch reset."}
        "discarded": {"type": "string", "description": "The full git hash of the branch's tip before the reset."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you reset the branch, as free text. It is recorded in each task that is reopened or dropped."}
        "previous": {"type": "string", "description": "The recorded commit. Copy it from `Tasks.Queue.Commit`, or leave it empty if that is missing."}
        "tasks": {"type": "array", "items": {"type": "string"}, "maxItems": 1000, "description": "The ids of the tasks whose merges the branch loses, from `Tasks.Entries`. A task is ignored unless it is `MERGED`, or `ACCEPTED` with a commit. The ids count towards a proposal's 1,000 fields and list items."}
        "drop": {"type": "boolean", "description": "Whether you want those tasks dropped. Otherwise they are reopened."}
        "foreign": {"type": "array", "items": {"type": "string"}, "maxItems": 16, "description": "The commits from `Tasks.Queue.Foreign`, which no merger has made, that the branch loses."}
      additionalProperties: false
      examples: [{"branch": "swoosh/merged", "commit": "4b7e0d9571c5a9f3a41f2e6d3f9a1c7ec63e902b", "discarded": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "previous": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "reason": "The parser swaps latitude and longitude.", "tasks": ["parser"]}]

    TargetResetStep:
      description: "A person moves the target branch back. The merged tasks that it loses are opened again or dropped. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TARGET_RESET"]}
        "inputs": {"$ref": "#/components/schemas/TargetResetInputs"}

    BaseFollowedInputs:
      description: "Names the newest commit of the user's branch."
      type: "object"
      required: ["branch", "commit"]
      properties:
        "branch": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The name of the user's branch, from `Tasks.Rules.Base`."}
        "commit": {"type": "string", "description": "The full git hash of that branch's newest commit."}
        "version": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The version that you have read. Copy `Tasks.Queue.Following.Version`, or send 0 if that is missing."}
      additionalProperties: false
      examples: [{"branch": "main", "commit": "ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86", "version": 0}]

    BaseFollowedStep:
      description: "A merger records the user's newest commit before it brings that into the target, so that a later rewrite is noticed. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BASE_FOLLOWED"]}
        "inputs": {"$ref": "#/components/schemas/BaseFollowedInputs"}

    WorkLocationInput:
      description: "Names another commit that contains a task's merged work."
      type: "object"
      required: ["task", "merge", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`. An unknown id is ignored."}
        "merge": {"type": "string", "description": "The full git hash of the task's merge commit, as in `Tasks.Entries[task].Merged`."}
        "commit": {"type": "string", "description": "The full git hash of the commit in which you have found the same change as in `merge`."}
      additionalProperties: false

    WorkLocatedInputs:
      description: "Lists merged work that a merger has found in other commits."
      type: "object"
      properties:
        "taken": {"type": "array", "items": {"$ref": "#/components/schemas/WorkLocationInput"}, "maxItems": 200, "description": "The merged work that you have found in commits of the user's branch, such as a squash."}
        "carried": {"type": "array", "items": {"$ref": "#/components/schemas/WorkLocationInput"}, "maxItems": 200, "description": "The merged work that has a new merge commit on the rebuilt target branch. An item is ignored unless its `merge` is the task's current `Merged`."}
        "version": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The version that you have read. Copy `Tasks.Queue.Following.Version`, or send 0 if that is missing."}
      additionalProperties: false
      examples: [{"taken": [{"task": "parser", "merge": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "commit": "ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86"}], "version": 1}]

    WorkLocatedStep:
      description: "A merger has found merged work in other commits, such as the user's squash. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["WORK_LOCATED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/WorkLocatedInputs"}, {"type": "null"}]}

    RebuildAnswerInput:
      description: "Gives a person's choice about what happens to one commit of the target branch when that branch is rebuilt."
      type: "object"
      required: ["commit", "choice"]
      properties:
        "commit": {"type": "string", "description": "The full git hash of the task's merge commit (`Tasks.Entries[task].Merged`), or of a commit that no merger has made."}
        "choice": {"type": "string", "description": "`keep` (the work stays on the target branch), `taken` (the user's branch has all that they want of it), `redo` (leave it out and reopen the task) or `drop` (leave it out and drop the task)."}
        "task": {"type": "string", "description": "The id of the merged task: a key of `Tasks.Entries`. Empty for a commit that no merger has made."}
      additionalProperties: false

    TargetRebuildRequestedInputs:
      description: "Asks for a rebuild of the target branch."
      type: "object"
      properties:
        "answers": {"type": "array", "items": {"$ref": "#/components/schemas/RebuildAnswerInput"}, "maxItems": 200, "description": "A person's choices for commits that SWOOSH cannot decide about by itself. Earlier answers for other commits stay."}
        "version": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The version that you have read. Copy `Tasks.Queue.Following.Version`, or send 0 if that is missing."}
      additionalProperties: false
      examples: [{"answers": [{"commit": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "choice": "keep", "task": "parser"}], "version": 2}]

    TargetRebuildRequestedStep:
      description: "A person wants the target rebuilt on their branch, and says what becomes of work that may have been removed. It is signed by the role operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["TARGET_REBUILD_REQUESTED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/TargetRebuildRequestedInputs"}, {"type": "null"}]}

    TargetRebuiltInputs:
      description: "Names the new commit of the target branch, which was rebuilt on the user's branch."
      type: "object"
      required: ["branch", "commit", "base"]
      properties:
        "branch": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The name of the target branch: `Tasks.Rules.Target`, or `swoosh/merged` if that is empty."}
        "commit": {"type": "string", "description": "The full git hash of the target branch's new tip."}
        "previous": {"type": "string", "description": "The recorded commit. Copy it from `Tasks.Queue.Commit`, or leave it empty if that is missing."}
        "foreign": {"type": "array", "items": {"type": "string"}, "maxItems": 16, "description": "The full git hashes of commits on the branch that no merger has made. `TARGET_MOVED` adds them to `Tasks.Queue.Foreign`, and `TARGET_REBUILT` replaces that list."}
        "resets": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The number of resets that you know of: `Tasks.Queue.Resets`, or 0 if that is missing. It is needed because a reset may leave the recorded commit unchanged."}
        "base": {"type": "string", "description": "The full git hash of the commit of the user's branch on which you have built `commit`."}
        "replaced": {"type": "array", "items": {"type": "string"}, "maxItems": 16, "description": "The full git hashes of the target branch's tips that this rebuild replaces. They are added to `Tasks.Queue.Following.Replaced`."}
        "removed": {"type": "array", "items": {"type": "string"}, "maxItems": 16, "description": "The full git hashes of the oldest commits below those tips that the user has removed from their branch. They are added to `Tasks.Queue.Following.Removed`."}
        "version": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The version that you have read. Copy `Tasks.Queue.Following.Version`, or send 0 if that is missing."}
      additionalProperties: false
      examples: [{"branch": "swoosh/merged", "commit": "17db52c0c63e902b71c5a9f3b2d04e863f9a1c7e", "previous": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "resets": 0, "base": "ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86", "replaced": ["e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3"], "version": 3}]

    TargetRebuiltStep:
      description: "The user's branch was rewritten. The target is now that branch, plus the work that they have not taken. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TARGET_REBUILT"]}
        "inputs": {"$ref": "#/components/schemas/TargetRebuiltInputs"}

    MergeWarningRaisedInputs:
      description: "Holds a merger's warning: what has happened, what to do, and the output of a check."
      type: "object"
      required: ["code", "text"]
      properties:
        "code": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A reason code of your choice, such as `target_broken`. To clear a warning, copy its `Code` from `Tasks.Queue.Warnings`."}
        "task": {"type": "string", "description": "The id of the task that the warning is about, from `Tasks.Entries`. Empty if it is about the project."}
        "text": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What has happened, as free text."}
        "advice": {"type": "string", "maxLength": 4096, "description": "What a person should do, as free text. Empty means no advice."}
        "detail": {"type": "string", "maxLength": 4096, "description": "The output of the check that the warning is about. Empty means none."}
        "commit": {"type": "string", "description": "The full git hash of the commit that the warning is about, or empty. A warning that is raised again with the same value keeps its `SinceMs`."}
      additionalProperties: false
      examples: [{"code": "commits", "text": "Your newest commit fails the check, and is left out.", "advice": "Fix the tests on main.", "commit": "ac0974e3e80b6d2409d8b75a5a47f1c9b2d04e86"}]

    MergeWarningRaisedStep:
      description: "Records something that a merger wants people to know, such as that their newest commits are left out of the target. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MERGE_WARNING_RAISED"]}
        "inputs": {"$ref": "#/components/schemas/MergeWarningRaisedInputs"}

    MergeWarningClearedInputs:
      description: "Names a warning. A board has at most one for each combination of code and task. Any code is accepted, so that a new kind of warning needs no new statechart."
      type: "object"
      required: ["code"]
      properties:
        "code": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A reason code of your choice, such as `target_broken`. To clear a warning, copy its `Code` from `Tasks.Queue.Warnings`."}
        "task": {"type": "string", "description": "The id of the task that the warning is about, from `Tasks.Entries`. Empty if it is about the project."}
      additionalProperties: false
      examples: [{"code": "commits"}]

    MergeWarningClearedStep:
      description: "A merger has found that the cause of a warning is gone. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MERGE_WARNING_CLEARED"]}
        "inputs": {"$ref": "#/components/schemas/MergeWarningClearedInputs"}

    TaskDeliverySetInputs:
      description: "Says whether and how accepted work is delivered as pull requests."
      type: "object"
      properties:
        "forge": {"type": "string", "description": "Your forge's API: `github`, `gitlab` or `gitea` (also for Forgejo). Empty means that SWOOSH merges the work itself."}
        "reopens": {"type": "boolean", "description": "Whether closing a pull request reopens its task as a failed attempt, instead of leaving it to a person. True requires `forge`."}
        "stacks": {"type": "boolean", "description": "Whether a task may begin once its dependencies are in open pull requests. True requires `forge`."}
      additionalProperties: false
      examples: [{"forge": "gitea", "stacks": true}]

    TaskDeliverySetStep:
      description: "Sets whether accepted work is delivered as pull requests or merged by SWOOSH. The setting applies to every merger. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DELIVERY_SET"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/TaskDeliverySetInputs"}, {"type": "null"}]}

    RepositoryIdentifiedInputs:
      description: "Says how the forge knows the project's repository."
      type: "object"
      required: ["id", "address"]
      properties:
        "id": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The repository's id, copied from the forge."}
        "address": {"type": "string", "minLength": 1, "maxLength": 512, "description": "The address of the repository's web page, copied from the forge."}
        "former": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 512}, "maxItems": 64, "description": "Earlier addresses that you know to lead to the same repository."}
        "replaces": {"type": "boolean", "description": "Whether it takes the place of a repository with another id and the same issues, as after a move to another server. Only an operator may set it."}
      additionalProperties: false
      examples: [{"id": "7", "address": "https://git.example/team/atlas"}]

    RepositoryIdentifiedStep:
      description: "Records the forge's id and the address of the project's repository, so that a new name changes nothing. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["REPOSITORY_IDENTIFIED"]}
        "inputs": {"$ref": "#/components/schemas/RepositoryIdentifiedInputs"}

    PullDependencyInput:
      description: "Names an unmerged task on which a pull request builds."
      type: "object"
      required: ["task"]
      properties:
        "task": {"type": "string", "description": "The id of the unmerged task: a key of `Tasks.Entries`."}
        "commit": {"type": ["string", "null"], "description": "That task's submission, from `Tasks.Entries[task].Commit`. Null if the pull request does not include it."}
      additionalProperties: false

    PullContentInput:
      description: "Names the commits of a pull request. The task's own change is the difference between `base` and `head`."
      type: "object"
      required: ["base", "head"]
      properties:
        "base": {"type": "string", "description": "The full git hash of the commit on which the task's own change builds."}
        "head": {"type": "string", "description": "The full git hash of the newest commit that you have pushed to the pull request."}
        "dependencies": {"type": "array", "items": {"$ref": "#/components/schemas/PullDependencyInput"}, "maxItems": 800, "description": "The unmerged tasks on which you have built the pull request. Empty if it is not stacked."}
      additionalProperties: false

    TaskDeliveredInputs:
      description: "Describes a task's pull request, and the submission that it contains."
      type: "object"
      required: ["task", "number", "url", "commit"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "number": {"type": "integer", "minimum": 1, "maximum": 2147483647, "description": "The pull request's number at the forge. While the task has an open pull request, it must be that one."}
        "url": {"type": "string", "maxLength": 512, "description": "The pull request's address at the forge, which begins with `https://` or `http://`."}
        "commit": {"type": "string", "description": "The submission that the pull request contains. Copy `Tasks.Entries[task].Commit`, or the task's `PullRequest.Commit` if the same pull request still has that submission."}
        "closed": {"type": "boolean", "description": "Whether the pull request was closed without a merge."}
        "content": {"anyOf": [{"$ref": "#/components/schemas/PullContentInput"}, {"type": "null"}], "description": "The commits that you made for the pull request from the submission. Null keeps the recorded ones if `number` and `commit` are unchanged, and otherwise means that it has the submitted commit itself."}
        "altered": {"type": "boolean", "description": "Whether the change that the forge has merged differs from the commits that were made for the pull request."}
      additionalProperties: false
      examples: [{"task": "parser", "number": 12, "url": "https://git.example.com/maps/atlas/pulls/12", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24"}]

    TaskDeliveredStep:
      description: "Records the pull request that contains the task's submission, or that it was closed. The task keeps its state. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DELIVERED"]}
        "inputs": {"$ref": "#/components/schemas/TaskDeliveredInputs"}

    TaskChangesRequestedInputs:
      description: "Says which changes a person or a check at the forge requests for the task's accepted commit."
      type: "object"
      required: ["task", "commit", "by", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of an `ACCEPTED` task: a key of `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The accepted commit. Copy it from `Tasks.Entries[task].Commit`, not from the forge."}
        "by": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of the person or the check at the forge, such as `gitea:grace`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What must change, as free text for the next attempt."}
        "comments": {"type": "array", "items": {"$ref": "#/components/schemas/LineCommentInput"}, "maxItems": 50, "description": "The review's comments on lines or files, copied from the forge."}
        "events": {"type": "object", "additionalProperties": {"type": "integer", "minimum": 0, "maximum": 253402300799999}, "maxProperties": 200, "description": "Maps your stable id for each review, comment and check behind the request to its time at the forge, in milliseconds since 1970. An event that `Tasks.Entries[task].Handled` covers is refused."}
        "review": {"type": "boolean", "description": "True if only people ask for the changes, and no check has failed. The attempt then does not count as failed."}
      additionalProperties: false
      examples: [{"task": "parser", "commit": "9d2c6fa15a47f1c9b2d04e8609d8b75ae80b6d24", "by": "gitea:grace", "reason": "Handle empty files.", "comments": [{"file": "atlas/parser.py", "line": 18, "text": "This list may be empty."}], "events": {"comment-31": 1767614400000}}]

    TaskChangesRequestedStep:
      description: "A review or a failed check at the forge rejects the submission. The next attempt gets that feedback. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_CHANGES_REQUESTED"]}
        "inputs": {"$ref": "#/components/schemas/TaskChangesRequestedInputs"}

    TaskDeclinedInputs:
      description: "Names a pull request that was closed, or that was merged without its change reaching the base branch."
      type: "object"
      required: ["task", "number", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "number": {"type": "integer", "minimum": 1, "maximum": 2147483647, "description": "The pull request that is recorded as open. Copy it from `Tasks.Entries[task].PullRequest.Number`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What the person wrote when closing it, or what went wrong with the merge, as free text."}
        "events": {"type": "object", "additionalProperties": {"type": "integer", "minimum": 0, "maximum": 253402300799999}, "maxProperties": 200, "description": "Maps your stable id for each forge event behind `reason` to its time at the forge, in milliseconds since 1970. `TASK_DECLINED` refuses an event that `Tasks.Entries[task].Handled` covers."}
      additionalProperties: false
      examples: [{"task": "parser", "number": 12, "reason": "This change is too large.", "events": {"comment-32": 1767618000000}}]

    TaskDeclinedStep:
      description: "A person has closed the task's pull request. The task waits until somebody retries it. That does not count as a failed attempt. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_DECLINED"]}
        "inputs": {"$ref": "#/components/schemas/TaskDeclinedInputs"}

    TaskMergedAtForgeInputs:
      description: "Names the pull request that a person has merged, and the commit of the base branch that contains it."
      type: "object"
      required: ["task", "number", "merged"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "number": {"type": "integer", "minimum": 1, "maximum": 2147483647, "description": "The pull request that is recorded as open. Copy it from `Tasks.Entries[task].PullRequest.Number`."}
        "merged": {"type": "string", "description": "The full git hash of the base branch's commit that contains the work, from the forge."}
      additionalProperties: false
      examples: [{"task": "parser", "number": 12, "merged": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3"}]

    TaskMergedAtForgeStep:
      description: "A person has merged the task's pull request, although the task had been opened again or dropped since. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_MERGED_AT_FORGE"]}
        "inputs": {"$ref": "#/components/schemas/TaskMergedAtForgeInputs"}

    TaskMergeMissedInputs:
      description: "Names a pull request that was closed, or that was merged without its change reaching the base branch."
      type: "object"
      required: ["task", "number", "reason"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "number": {"type": "integer", "minimum": 1, "maximum": 2147483647, "description": "The pull request that is recorded as open. Copy it from `Tasks.Entries[task].PullRequest.Number`."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "What the person wrote when closing it, or what went wrong with the merge, as free text."}
        "events": {"type": "object", "additionalProperties": {"type": "integer", "minimum": 0, "maximum": 253402300799999}, "maxProperties": 200, "description": "Maps your stable id for each forge event behind `reason` to its time at the forge, in milliseconds since 1970. `TASK_DECLINED` refuses an event that `Tasks.Entries[task].Handled` covers."}
      additionalProperties: false
      examples: [{"task": "parser", "number": 12, "reason": "The pull request was merged, but main lacks its change."}]

    TaskMergeMissedStep:
      description: "The forge has merged the task's pull request, but the base branch lacks its change. The task waits for a person. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_MERGE_MISSED"]}
        "inputs": {"$ref": "#/components/schemas/TaskMergeMissedInputs"}

    TaskSteeredInputs:
      description: "Gives a command that a person has given for a task at the forge."
      type: "object"
      required: ["task", "action", "by", "events"]
      properties:
        "task": {"type": "string", "description": "The id of the task: a key of `Tasks.Entries`."}
        "action": {"type": "string", "description": "The command: `message`, `answer`, `retry`, `drop`, or `nothing` to only record the events as handled."}
        "by": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The person's name at the forge, such as `gitea:grace`. You must check their rights there yourself."}
        "events": {"type": "object", "additionalProperties": {"type": "integer", "minimum": 0, "maximum": 253402300799999}, "maxProperties": 200, "description": "Maps your stable id for each forge event with the command, such as `comment-17`, to its time at the forge in milliseconds since 1970. Send at least one, and none that `Tasks.Entries[task].Handled` covers."}
        "reason": {"type": "string", "maxLength": 4096, "description": "The person's text, which may be empty only for `nothing`. To answer a request with choices, send the `Id` of one."}
        "state": {"type": "string", "description": "The state that the task must still be in, copied from `Tasks.Entries[task].State`: `OPEN`, `CLAIMED`, `DONE`, `ACCEPTED`, `MERGED`, `STUCK` or `DROPPED`. Empty means any."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the question. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "parser", "action": "retry", "by": "gitea:grace", "reason": "Make it smaller.", "events": {"comment-33": 1767621600000}, "state": "STUCK"}]

    TaskSteeredStep:
      description: "A person with rights at the forge answers a question, sends a message, or retries or drops the task. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASK_STEERED"]}
        "inputs": {"$ref": "#/components/schemas/TaskSteeredInputs"}

    BriefAddedInputs:
      description: "Gives a council a new design brief."
      type: "object"
      required: ["task", "title"]
      properties:
        "task": {"type": "string", "description": "The brief's id on the board: 1 to 64 of a-z, 0-9 and inner hyphens. Choose an unused one for `BRIEF_ADDED`, and send its key in `Tasks.Entries` for `BRIEF_REVISED`."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The brief's title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The whole brief below its title, as free text. A revision must change the title or the text."}
        "outside": {"type": "boolean", "description": "Whether a stranger may have written the brief. Once true, it stays true in later revisions."}
        "auto_accept": {"type": "boolean", "description": "Whether most of the brief's plans need no approval. Each revision sets it again, and it must be false if `outside` is true."}
        "file": {"type": ["string", "null"], "minLength": 1, "maxLength": 512, "description": "The path of the file from which you read the brief, or null if there is none."}
        "checklist": {"type": "boolean", "description": "Whether the brief lists its own tasks, which you add with `TASKS_ADDED`. It is then only read, and neither planned nor verified."}
        "source": {"type": "string", "maxLength": 4096, "description": "The address of the issue from which you read the brief. Empty means none."}
        "proposal": {"type": "array", "items": {"$ref": "#/components/schemas/TaskDraftInput"}, "maxItems": 50, "description": "The tasks that the brief lists, if a person must accept them first. They become its first plan. Leave it out with `checklist` or `auto_accept`."}
      additionalProperties: false
      examples: [{"task": "maps", "title": "An atlas", "text": "Draw maps from GeoJSON files.", "file": "BRIEF.md"}]

    BriefAddedStep:
      description: "Gives a council a design brief, as a goal on the board. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_ADDED"]}
        "inputs": {"$ref": "#/components/schemas/BriefAddedInputs"}

    BriefRevisedInputs:
      description: "Gives the whole text of a brief."
      type: "object"
      required: ["task", "title"]
      properties:
        "task": {"type": "string", "description": "The brief's id on the board: 1 to 64 of a-z, 0-9 and inner hyphens. Choose an unused one for `BRIEF_ADDED`, and send its key in `Tasks.Entries` for `BRIEF_REVISED`."}
        "title": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "The brief's title, as free text."}
        "text": {"type": "string", "maxLength": 65536, "description": "The whole brief below its title, as free text. A revision must change the title or the text."}
        "outside": {"type": "boolean", "description": "Whether a stranger may have written the brief. Once true, it stays true in later revisions."}
        "auto_accept": {"type": "boolean", "description": "Whether most of the brief's plans need no approval. Each revision sets it again, and it must be false if `outside` is true."}
      additionalProperties: false
      examples: [{"task": "maps", "title": "An atlas", "text": "Draw maps from GeoJSON files. Write them as SVG."}]

    BriefRevisedStep:
      description: "The brief was edited. Its tasks that have not begun wait until a plan for the new revision is accepted. It is signed by the role proposer:execution or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_REVISED"]}
        "inputs": {"$ref": "#/components/schemas/BriefRevisedInputs"}

    CriterionInput:
      description: "Proposes a criterion: one thing that can be observed once the brief is met."
      type: "object"
      required: ["id", "text", "quote"]
      properties:
        "id": {"type": "string", "description": "An id of your choice, unique in the brief: 1 to 64 of a-z, 0-9 and inner hyphens."}
        "text": {"type": "string", "minLength": 1, "maxLength": 600, "description": "What can be observed, as free text."}
        "quote": {"type": "string", "minLength": 1, "maxLength": 600, "description": "One unbroken passage that asks for it, copied from the brief or from an answer, message or verdict about the brief. White space, emphasis and quotation marks may differ."}
        "tasks": {"type": "array", "items": {"type": "string"}, "maxItems": 50, "description": "The ids of the tasks for this criterion, only from `proposal` in the same inputs."}
      additionalProperties: false

    BriefPlannedInputs:
      description: "Proposes a plan for one revision of a brief. Each of its lists may be empty."
      type: "object"
      required: ["task", "revision"]
      properties:
        "task": {"type": "string", "description": "The id of the brief that you have claimed: a key of `Tasks.Entries`."}
        "revision": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The revision that you planned for. Copy it from `Tasks.Entries[task].Goal.Brief.Revision`."}
        "criteria": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionInput"}, "description": "All criteria of the brief, at most 50. Repeat those of `Tasks.Entries[task].Goal.Brief.Criteria` that should stay."}
        "proposal": {"type": "array", "items": {"$ref": "#/components/schemas/TaskDraftInput"}, "maxItems": 50, "description": "The new tasks that you propose. They are added when the plan is accepted."}
        "drop": {"type": "array", "items": {"type": "string"}, "maxItems": 800, "description": "The ids of the tasks to drop, from `Tasks.Entries[task].Goal.Added`. Each must be `OPEN` or `STUCK`, and never have been claimed."}
        "holds": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 16, "description": "The reasons why only a person may accept the plan, as free text. Empty if you have none."}
        "note": {"type": "string", "maxLength": 4096, "description": "The planner's summary, as free text."}
        "attempt": {"anyOf": [{"$ref": "#/components/schemas/AttemptReportInput"}, {"type": "null"}], "description": "Your report about the attempt that ends here, or null for none."}
      additionalProperties: false
      examples: [{"task": "maps", "revision": 2, "criteria": [{"id": "draws-svg", "text": "A GeoJSON file becomes an SVG map.", "quote": "Write them as SVG.", "tasks": ["svg-export"]}], "proposal": [{"id": "svg-export", "title": "Write maps as SVG"}]}]

    BriefPlannedStep:
      description: "The planner proposes criteria and tasks for a brief. A person accepts them with TASK_JUDGED. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_PLANNED"]}
        "inputs": {"$ref": "#/components/schemas/BriefPlannedInputs"}

    CriterionResultInput:
      description: "Gives a verifier's result for one criterion."
      type: "object"
      required: ["id", "verdict", "evidence"]
      properties:
        "id": {"type": "string", "description": "The criterion's `Id`, copied from the brief's `Goal.Brief.Criteria`."}
        "verdict": {"type": "string", "description": "Your verdict: `met`, `unmet` or `cannot_tell`. Only `unmet` opens the brief for another plan."}
        "evidence": {"type": "string", "minLength": 1, "maxLength": 1000, "description": "What you ran or read, as free text."}
        "basis": {"type": "string", "description": "Says whether the transcript shows that the verifier `tried` this, only `read` it, or did `nothing`."}
        "source": {"type": "string", "minLength": 1, "maxLength": 600, "description": "Names the command or file in the transcript that shows it."}
      additionalProperties: false

    BriefVerifiedInputs:
      description: "Reports how far a commit meets one revision of a brief."
      type: "object"
      required: ["task", "revision", "commit", "results"]
      properties:
        "task": {"type": "string", "description": "The id of the verification task that you have claimed, not that of the brief. The brief's entry in `Tasks.Entries` has it in `Goal.Brief.VerificationTask`."}
        "revision": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The revision that you verified. Copy `Goal.Brief.Revision` from the brief's entry in `Tasks.Entries`."}
        "commit": {"type": "string", "description": "The full git hash of the commit that you examined, which has the brief's merged work."}
        "results": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionResultInput"}, "description": "Exactly one result for each of the brief's `Goal.Brief.Criteria`."}
        "missed": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionInput"}, "description": "New criteria that you propose for what the brief asks for, the commit lacks, and no criterion covers. A brief may have 50 criteria in total."}
        "note": {"type": "string", "maxLength": 4096, "description": "The verifier's summary, as free text."}
        "attempt": {"anyOf": [{"$ref": "#/components/schemas/AttemptReportInput"}, {"type": "null"}], "description": "Your report about the attempt that ends here, or null for none."}
        "notes": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 4096}, "maxItems": 8, "description": "Holds what the verifier has told the user at the end of each of its runs. The default is `note`."}
        "denied": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 600}, "maxItems": 100, "description": "Lists the commands and other tool calls that the verifier was not allowed."}
      additionalProperties: false
      examples: [{"task": "verify-maps", "revision": 2, "commit": "e5a83b1709d8b75a3f9a1c7ee80b6d2471c5a9f3", "results": [{"id": "draws-svg", "verdict": "met", "evidence": "Ran atlas draw world.json, and opened world.svg."}]}]

    BriefVerifiedStep:
      description: "A member reports which criteria of the brief the merged commit meets. What is unmet is planned again. It is signed by the role agent or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_VERIFIED"]}
        "inputs": {"$ref": "#/components/schemas/BriefVerifiedInputs"}

    BriefCriterionUnmetInputs:
      description: "Says that a person finds a criterion of a brief unmet."
      type: "object"
      required: ["task", "criterion", "reason"]
      properties:
        "task": {"type": "string", "description": "Is the id of the brief on the board."}
        "criterion": {"type": "string", "description": "Is the criterion's id, from the brief's accepted plan."}
        "reason": {"type": "string", "minLength": 1, "maxLength": 1000, "description": "Says what the person has seen. The planner and the next verifier get it."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the verification. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "brief", "criterion": "draws", "reason": "The map stays empty for polygons."}]

    BriefCriterionUnmetStep:
      description: "A person finds a criterion unmet, whatever the verifier has said. It is planned again. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_CRITERION_UNMET"]}
        "inputs": {"$ref": "#/components/schemas/BriefCriterionUnmetInputs"}

    BriefSteeredInputs:
      description: "Gives a verdict that a person has written in the issue of a brief."
      type: "object"
      required: ["task", "verdict", "subject", "by", "events"]
      properties:
        "task": {"type": "string", "description": "The id of the brief: a key of `Tasks.Entries`."}
        "verdict": {"type": "string", "description": "`approve` or `reject` for a plan, or `unmet` for a criterion."}
        "subject": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The plan that the person has seen, copied from the brief's `Evidence`. For `unmet`, the criterion's id."}
        "by": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The person's name at the forge, such as `gitea:grace`. You must check their rights there yourself."}
        "events": {"type": "object", "additionalProperties": {"type": "integer", "minimum": 0, "maximum": 253402300799999}, "maxProperties": 200, "description": "The comment with the verdict, as in `TASK_STEERED`."}
        "reason": {"type": "string", "maxLength": 4096, "description": "The person's text, which may be empty only for `approve`."}
        "seen": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The mark that `GET /board/excerpt` gave when you read the verification. The step is refused if that has changed since. Without a mark, the step acts on the present state."}
      additionalProperties: false
      examples: [{"task": "brief", "verdict": "approve", "subject": "plan:1", "by": "gitea:grace", "events": {"comment-34": 1767225600000}}]

    BriefSteeredStep:
      description: "A person with rights at the forge accepts or rejects the plan for a brief, or finds a criterion unmet. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BRIEF_STEERED"]}
        "inputs": {"$ref": "#/components/schemas/BriefSteeredInputs"}

    TasksRemovedInputs:
      description: "Lists the finished tasks to remove."
      type: "object"
      required: ["tasks"]
      properties:
        "tasks": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 100, "description": "Distinct keys of `Tasks.Entries`: finished tasks whose `SinceMs` is at least the retention period ago."}
        "archived": {"type": "boolean", "description": "Whether the archive has the tasks as they are now. It must be true if the retention policy has `Archive`."}
      additionalProperties: false
      examples: [{"tasks": ["parser"], "archived": true}]

    TasksRemovedStep:
      description: "Tasks that have been finished for the retention period lose their texts. Their ids, outcomes and commits stay. It is signed by the role node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TASKS_REMOVED"]}
        "inputs": {"$ref": "#/components/schemas/TasksRemovedInputs"}

    ExecutionQuorumLostInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ExecutionQuorumLostStep:
      description: "Fewer than a majority of an elected council's members are present. Execution is put on hold, and keeps its phase. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["EXECUTION_QUORUM_LOST", "QUORUM_LOST"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ExecutionQuorumLostInputs"}, {"type": "null"}]}

    ControlRecoveredInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ControlRecoveredStep:
      description: "A majority of the council's members is present again, so execution continues. It is signed by the role node or proposer or operator."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CONTROL_RECOVERED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ControlRecoveredInputs"}, {"type": "null"}]}

    ControlPausedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The repository is moving to another server."}]

    ControlPausedStep:
      description: "An operator puts the whole project on hold. All other regions keep their phases. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CONTROL_PAUSED"]}
        "inputs": {"$ref": "#/components/schemas/ControlPausedInputs"}

    ControlResumedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The repository has moved."}]

    ControlResumedStep:
      description: "An operator ends the pause, and the project continues where it was. It is signed by the role operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CONTROL_RESUMED"]}
        "inputs": {"$ref": "#/components/schemas/ControlResumedInputs"}

    PolicyBreachedInputs:
      description: "Lists the secret scanner's findings that breach the policy, and names the version of that policy."
      type: "object"
      required: ["rationale", "findings"]
      properties:
        "rationale": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the project is quarantined, as free text without the secret itself."}
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/ReportedFindingState"}, "minItems": 1, "maxItems": 64, "description": "Your scanner's findings. At least one must have a severity that quarantines and, unless it has a `principal`, be in neither `Policy.Released` nor `Policy.Allowed`."}
        "policy_version": {"type": "string", "maxLength": 128, "description": "The version of the policy that your scanner applied. Empty keeps `Policy.PolicyVersion`."}
      additionalProperties: false
      examples: [{"rationale": "A request contained a private key.", "findings": [{"rule": "private-key", "severity": "critical", "location": "inputs.note", "value_hash": "sha256-d7503be13f9a1c7e09d8b75ac63e902b71c5a9f3a41f2e6db2d04e865a47f1c9", "principal": "hmmm:pubkey:ed25519:ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf"}], "policy_version": "7"}]

    PolicyBreachedStep:
      description: "A scan found something that the policy forbids, in a request or in content. It begins a quarantine, or adds to one. It is signed by the role node or provider:policy."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_BREACHED"]}
        "inputs": {"$ref": "#/components/schemas/PolicyBreachedInputs"}

    PolicyFindingsAddedInputs:
      description: "Lists findings of the secret scanner in the project's content."
      type: "object"
      required: ["findings"]
      properties:
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/ReportedFindingState"}, "minItems": 1, "maxItems": 64, "description": "The findings from your scan of the content. If there are too many, send several proposals."}
      additionalProperties: false
      examples: [{"findings": [{"rule": "private-key", "severity": "critical", "location": "tests/client.pem", "value_hash": "sha256-d7503be13f9a1c7e09d8b75ac63e902b71c5a9f3a41f2e6db2d04e865a47f1c9"}]}]

    PolicyFindingsAddedStep:
      description: "The scan of the content found more than one proposal can list. One release then covers them all. It is signed by the role proposer:ingestion or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_FINDINGS_ADDED"]}
        "inputs": {"$ref": "#/components/schemas/PolicyFindingsAddedInputs"}

    PolicyFindingsApprovedInputs:
      description: "Lists findings that the work on `task` has added to the content."
      type: "object"
      required: ["findings", "task"]
      properties:
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/ReportedFindingState"}, "minItems": 1, "maxItems": 64, "description": "The findings from your scan of the content. If there are too many, send several proposals."}
        "task": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The id of the task that added the findings: a key of `Tasks.Entries`. It must have `Holds`, and an approval with `ByOperator` from a principal with the role `policy`."}
      additionalProperties: false
      examples: [{"task": "parser", "findings": [{"rule": "private-key", "severity": "critical", "location": "tests/server.pem", "value_hash": "sha256-d7503be13f9a1c7e09d8b75ac63e902b71c5a9f3a41f2e6db2d04e865a47f1c9"}]}]

    PolicyFindingsApprovedStep:
      description: "A person who may release a quarantine has approved the work that added these findings, so they cause none. It is signed by the role proposer:ingestion or operator."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_FINDINGS_APPROVED"]}
        "inputs": {"$ref": "#/components/schemas/PolicyFindingsApprovedInputs"}

    ReviewedFindingState:
      description: "Names a finding that a person has reviewed, by its rule and place."
      type: "object"
      required: ["rule"]
      properties:
        "rule": {"type": "string", "description": "The finding's `Rule`, copied from `Policy.Findings`."}
        "location": {"type": "string", "maxLength": 512, "description": "The finding's `Location`, copied from `Policy.Findings`."}
      additionalProperties: false

    PolicyQuarantineReleasedInputs:
      description: "Says why a project may leave quarantine, and lists every finding that a person has reviewed."
      type: "object"
      required: ["reason", "findings"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why the project may continue, as free text."}
        "findings": {"type": "array", "items": {"$ref": "#/components/schemas/ReviewedFindingState"}, "minItems": 1, "maxItems": 64, "description": "Exactly the findings in `Policy.Findings`, in any order."}
        "further": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many of `Policy.FurtherFindings` you have reviewed too, counted from the first. The others keep the project in quarantine, and become its findings."}
      additionalProperties: false
      examples: [{"reason": "Only the tests use this key.", "findings": [{"rule": "private-key", "location": "tests/server.pem"}]}]

    PolicyQuarantineReleasedStep:
      description: "A person with the role `policy` lifts the quarantine. They must list every finding, to show that they have seen them all. It is signed by the role policy."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_QUARANTINE_RELEASED", "TRANSITION_QUARANTINE_RELEASE"]}
        "inputs": {"$ref": "#/components/schemas/PolicyQuarantineReleasedInputs"}

    PolicyUpdatedInputs:
      description: "Gives a new policy's version and address, and the rules whose findings it quarantines."
      type: "object"
      required: ["policy_version", "policy", "quarantines"]
      properties:
        "policy_version": {"type": "string", "minLength": 1, "maxLength": 128, "description": "Your name for the new policy's version."}
        "policy": {"type": "string", "minLength": 1, "maxLength": 512, "description": "The address of the new policy, in a form of your choice. This transition does not fetch it."}
        "quarantines": {"type": "array", "items": {"type": "string"}, "maxItems": 256, "description": "The names of all rules whose findings the new policy quarantines, spelled like `Rule` in `Policy.Findings`. Recorded findings of other rules are allowed, also in `Policy.FurtherFindings`. So name other scanners' rules too; an empty list ends the quarantine."}
      additionalProperties: false
      examples: [{"policy_version": "8", "policy": "https://policy.example.com/versions/8", "quarantines": ["private-key"]}]

    PolicyUpdatedStep:
      description: "Judges the recorded findings again under a new policy. The quarantine ends if that policy allows them all. It is signed by the role policy."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_UPDATED"]}
        "inputs": {"$ref": "#/components/schemas/PolicyUpdatedInputs"}

    PolicyBlockConfirmedInputs:
      description: "Gives the reason for the transition, as a sentence for later readers."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 4096, "description": "Why you propose the transition, as free text."}
      additionalProperties: false
      examples: [{"reason": "The repository contains production keys."}]

    PolicyBlockConfirmedStep:
      description: "A person with the role `policy` confirms the violation, which ends the project for good. It is signed by the role policy."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["POLICY_BLOCK_CONFIRMED", "CONFIRMED_BLOCK"]}
        "inputs": {"$ref": "#/components/schemas/PolicyBlockConfirmedInputs"}

    RetentionSetInputs:
      description: "Says for how long a project's records stay on the nodes."
      type: "object"
      properties:
        "period_ms": {"type": "integer", "minimum": 0, "maximum": 3162240000000, "description": "How long you want records, idempotency keys and finished tasks to stay, in milliseconds. 0 means forever, and any other value must be at least 1000."}
        "archive": {"type": "boolean", "description": "Whether you want records and tasks removed only after they are archived."}
        "allow_short": {"type": "boolean", "description": "It must be true for a period under a day. A request that is retried after the period is applied again."}
        "follow_cluster": {"type": "boolean", "description": "Whether you want the cluster's retention policy to apply. If so, leave out `period_ms` and `archive`."}
      additionalProperties: false
      examples: [{"period_ms": 2592000000, "archive": true}]

    RetentionSetStep:
      description: "An admin says for how long this project's records, idempotency keys and finished tasks stay on the nodes. It is signed by the role admin."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["RETENTION_SET"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/RetentionSetInputs"}, {"type": "null"}]}

    RecordsRemovedInputs:
      description: "Names the last of a project's old records to remove, and gives the hashes of its chains as of that record."
      type: "object"
      required: ["seq", "index", "stamp_ms", "hlc", "record_hash", "decision", "state_hash", "ledger_digest"]
      properties:
        "seq": {"type": "integer", "minimum": 1, "maximum": 9007199254740991, "description": "The `seq` of the last WAL record to remove, from `GET /wal`. It must be 1 to 256 above `Retention.Removed.Seq` (0 if missing)."}
        "index": {"type": "integer", "minimum": 1, "maximum": 9007199254740991, "description": "The log index of that WAL record, copied from its `index`."}
        "stamp_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "That WAL record's time in milliseconds since 1970: its `timestamp` divided by 1000, rounded down. It must be at least the retention period ago."}
        "hlc": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A copy of that WAL record's `hlc`."}
        "record_hash": {"type": "string", "description": "The hash of that WAL record: `sha256-` and `H(\"wal\", record)` (docs/reference/hashes.md)."}
        "decision": {"type": "string", "description": "The `dr_id` of the same transition's Decision Record, from `GET /decisions`."}
        "state_hash": {"type": "string", "description": "A copy of that WAL record's `state_post_hash`."}
        "ledger_digest": {"type": "string", "description": "The rolling hash of the project's idempotency keys up to that record: `sha256-` and 64 lower-case hex digits. The leader computes it from `Retention.Removed.LedgerDigest` and the records to remove."}
        "archived": {"type": "boolean", "description": "Whether the archive has all records up to that one. It must be true if the retention policy has `Archive`."}
      additionalProperties: false
      examples: [{"seq": 200, "index": 4211, "stamp_ms": 1767614400000, "hlc": "2026-01-05T12:00:00.000+00:00#0", "record_hash": "sha256-28f6c41da41f2e6de80b6d24b2d04e8609d8b75a3f9a1c7e5a47f1c971c5a9f3", "decision": "sha256-8b19e5a271c5a9f35a47f1c909d8b75aa41f2e6dc63e902be80b6d243f9a1c7e", "state_hash": "sha256-f04d7a38b2d04e863f9a1c7e5a47f1c971c5a9f309d8b75aa41f2e6dc63e902b", "ledger_digest": "sha256-1ce8926fe80b6d24c63e902b71c5a9f33f9a1c7eb2d04e86a41f2e6d09d8b75a", "archived": true}]

    RecordsRemovedStep:
      description: "Removes the oldest records from the nodes, with their idempotency keys. Checks of the chain now start with the hashes that this step names. It is signed by the role node."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["RECORDS_REMOVED"]}
        "inputs": {"$ref": "#/components/schemas/RecordsRemovedInputs"}

    ProjectErasedInputs:
      description: "Stands for a transition without inputs. Send `{}`, or leave the inputs out."
      type: "object"
      properties: {}
      additionalProperties: false
      examples: [{}]

    ProjectErasedStep:
      description: "An admin erases a closed project's state and all its earlier records. Its id stays reserved. Each node then deletes its older copies. It is signed by the role admin."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["PROJECT_ERASED"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ProjectErasedInputs"}, {"type": "null"}]}

    IdentityAddedInputs:
      description: "Gives a public key, its name, and its roles."
      type: "object"
      required: ["principal", "name", "roles"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of the key, from its owner: `hmmm:pubkey:ed25519:` and 64 hex digits. `IDENTITY_ADDED` changes an existing identity unless it is revoked, and `ADMIN_AGENT_REGISTERED` needs a new key."}
        "name": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A name of your choice for the key's owner."}
        "roles": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 32, "description": "The distinct roles that you grant: `admin`, `operator`, `policy`, `agent`, `elector`, `node`, `proposer:REGION` or `provider:KIND`, but not `policy` with `node` or a provider role. KIND is `*` or a kind of fact (docs/reference/facts.md), and REGION is `*` or a project's region in lower case, except `tasks`, `results` and `retention`. `reader` only reads, and `backup` only makes backups and takes no `projects`. `ADMIN_AGENT_REGISTERED` allows only `agent` and `provider:agent`."}
        "projects": {"type": "array", "items": {"type": "string"}, "maxItems": 256, "description": "The distinct ids of the projects in which you grant the roles, which may include `@cluster`. Empty means all projects. If it is left out, a known key keeps its projects, and a new key gets all."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf", "name": "ada", "roles": ["agent"], "projects": ["atlas"]}]

    IdentityAddedStep:
      description: "An admin registers a public key, with its name and roles, or changes those of a known key. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["IDENTITY_ADDED"]}
        "inputs": {"$ref": "#/components/schemas/IdentityAddedInputs"}

    IdentityRevokedInputs:
      description: "Names an identity by its principal."
      type: "object"
      required: ["principal"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal to revoke: a key of `Identities.Entries`."}
        "reason": {"type": "string", "maxLength": 4096, "description": "Why the key is revoked, as free text. It may be empty."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf", "reason": "The machine was retired."}]

    IdentityRevokedStep:
      description: "An admin revokes a key, with its own agents and its unused invitations. Their facts, claims and votes no longer count. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["IDENTITY_REVOKED"]}
        "inputs": {"$ref": "#/components/schemas/IdentityRevokedInputs"}

    InvitationIssuedInputs:
      description: "Describes an invitation, and the rights of the person or machine that joins with it."
      type: "object"
      required: ["principal", "name", "roles", "project", "valid_ms"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of a new key pair that you generate as the invitation: `hmmm:pubkey:ed25519:` and 64 hex digits. Its private key later signs `INVITATION_ACCEPTED`."}
        "name": {"type": "string", "maxLength": 40, "description": "A name of your choice for the person or machine that joins: 1 to 40 printable ASCII characters without spaces. Only revoked keys and invitations may have it already."}
        "roles": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 32, "description": "The roles that you grant: `operator`, `registrar` (which may register its own agents), or both."}
        "project": {"type": "string", "description": "The id of the project in which you grant the roles. It cannot be `@cluster`."}
        "valid_ms": {"type": "integer", "minimum": 1, "maximum": 2592000000, "description": "How long you want the invitation to be usable, in milliseconds from now."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:dfc9425e4f968f7f0c29f0259cf5f9aed6851c2bb4ad8bfb860cfee0ab248292", "name": "grace", "roles": ["operator", "registrar"], "project": "atlas", "valid_ms": 86400000}]

    InvitationIssuedStep:
      description: "An admin creates an invitation. Whoever has it can register one key, with the given roles in one project. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INVITATION_ISSUED"]}
        "inputs": {"$ref": "#/components/schemas/InvitationIssuedInputs"}

    InvitationAcceptedInputs:
      description: "Gives the public key of the person or machine that joins."
      type: "object"
      required: ["principal"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of a new key that you generate for yourself: `hmmm:pubkey:ed25519:` and 64 hex digits. Sign this proposal with the invitation's key, not with the new one."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:0f1d1274943b91415889152e893d80e93275a1fc0b65fd71b4b0dda10ad7d772"}]

    InvitationAcceptedStep:
      description: "The invited person or machine registers a key of their own, which uses up the invitation. It is signed by the role invitation. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["INVITATION_ACCEPTED"]}
        "inputs": {"$ref": "#/components/schemas/InvitationAcceptedInputs"}

    AgentRegisteredInputs:
      description: "Gives an agent's public key and its name."
      type: "object"
      required: ["principal", "name"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of a new key that you generate for the agent: `hmmm:pubkey:ed25519:` and 64 hex digits."}
        "name": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A name of your choice, in printable ASCII without spaces. A hyphen and the signer's name are appended, and the result may have at most 128 characters."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8", "name": "bo"}]

    AgentRegisteredStep:
      description: "A key that joined by invitation registers the key of one of its agents, for the same project. It is signed by the role registrar. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["AGENT_REGISTERED"]}
        "inputs": {"$ref": "#/components/schemas/AgentRegisteredInputs"}

    AdminAgentRegisteredInputs:
      description: "Gives a public key, its name, and its roles."
      type: "object"
      required: ["principal", "name", "roles"]
      properties:
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of the key, from its owner: `hmmm:pubkey:ed25519:` and 64 hex digits. `IDENTITY_ADDED` changes an existing identity unless it is revoked, and `ADMIN_AGENT_REGISTERED` needs a new key."}
        "name": {"type": "string", "minLength": 1, "maxLength": 128, "description": "A name of your choice for the key's owner."}
        "roles": {"type": "array", "items": {"type": "string"}, "minItems": 1, "maxItems": 32, "description": "The distinct roles that you grant: `admin`, `operator`, `policy`, `agent`, `elector`, `node`, `proposer:REGION` or `provider:KIND`, but not `policy` with `node` or a provider role. KIND is `*` or a kind of fact (docs/reference/facts.md), and REGION is `*` or a project's region in lower case, except `tasks`, `results` and `retention`. `reader` only reads, and `backup` only makes backups and takes no `projects`. `ADMIN_AGENT_REGISTERED` allows only `agent` and `provider:agent`."}
        "projects": {"type": "array", "items": {"type": "string"}, "maxItems": 256, "description": "The distinct ids of the projects in which you grant the roles, which may include `@cluster`. Empty means all projects. If it is left out, a known key keeps its projects, and a new key gets all."}
      additionalProperties: false
      examples: [{"principal": "hmmm:pubkey:ed25519:ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf", "name": "ada", "roles": ["agent"], "projects": ["atlas"]}]

    AdminAgentRegisteredStep:
      description: "An admin registers the key of an agent on their own machine, which is revoked together with the admin's key. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ADMIN_AGENT_REGISTERED"]}
        "inputs": {"$ref": "#/components/schemas/AdminAgentRegisteredInputs"}

    FlagSetInputs:
      description: "Gives a flag its new value."
      type: "object"
      required: ["name", "value"]
      properties:
        "name": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The flag: `route.council`, `route.ingestion`, `route.execution` or `bypass`."}
        "value": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The value that you choose: `legacy`, `shadow` or `swoosh` for a route, and `on` or `off` for `bypass`."}
        "expires_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "When you want the value to expire, in milliseconds since 1970. It must be in the future to turn `bypass` on, and otherwise 0, which means never."}
      additionalProperties: false
      examples: [{"name": "route.council", "value": "shadow"}]

    FlagSetStep:
      description: "An admin sets a flag of the rollout from WHOOSH (a route or the bypass). All nodes apply it at the same log entry. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["FLAG_SET"]}
        "inputs": {"$ref": "#/components/schemas/FlagSetInputs"}

    ClockAcceptedInputs:
      description: "Accepts the nodes' clocks for a while, although the log's time is ahead of them."
      type: "object"
      required: ["until_ms"]
      properties:
        "until_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "When you want real time to have caught up with the log's time, in milliseconds since 1970. It must be later than the log's current time, and the clocks are accepted until then."}
      additionalProperties: false
      examples: [{"until_ms": 1767621600000}]

    ClockAcceptedStep:
      description: "An admin accepts that all clocks were ahead. The log's time then runs slower until real time has caught up. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CLOCK_ACCEPTED"]}
        "inputs": {"$ref": "#/components/schemas/ClockAcceptedInputs"}

    SettingSetInputs:
      description: "Gives a setting its new value (docs/reference/settings.md)."
      type: "object"
      required: ["name", "value"]
      properties:
        "name": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of a setting from docs/reference/settings.md, such as `max_skew_ms`."}
        "value": {"description": "The value that you choose, with the JSON type and in the range that docs/reference/settings.md gives. To reset a setting, send its default."}
      additionalProperties: false
      examples: [{"name": "max_skew_ms", "value": 1000}]

    SettingSetStep:
      description: "An admin changes a setting of the whole cluster. All nodes apply it at the same log entry. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["SETTING_SET"]}
        "inputs": {"$ref": "#/components/schemas/SettingSetInputs"}

    ClusterRetentionSetInputs:
      description: "Gives the retention period, for which records stay on the nodes."
      type: "object"
      properties:
        "period_ms": {"type": "integer", "minimum": 0, "maximum": 3162240000000, "description": "How long you want records, idempotency keys and finished tasks to stay, in milliseconds. 0 means forever, and any other value must be at least 1000."}
        "archive": {"type": "boolean", "description": "Whether you want records and tasks removed only after they are archived."}
        "allow_short": {"type": "boolean", "description": "It must be true for a period under a day. A request that is retried after the period is applied again."}
      additionalProperties: false
      examples: [{"period_ms": 7776000000}]

    ClusterRetentionSetStep:
      description: "An admin sets the retention period of all projects that have none of their own. The records of the cluster itself always stay. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition"]
      properties:
        "transition": {"type": "string", "enum": ["CLUSTER_RETENTION_SET"]}
        "inputs": {"anyOf": [{"$ref": "#/components/schemas/ClusterRetentionSetInputs"}, {"type": "null"}]}

    TimeGapInput:
      description: "Names a span of the log's time that no leader has observed, by its start and its end."
      type: "object"
      required: ["start_ms", "end_ms"]
      properties:
        "start_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "The start of the span, in milliseconds since 1970. Copy it from `time_gaps` in `GET /health`."}
        "end_ms": {"type": "integer", "minimum": 0, "maximum": 253402300799999, "description": "The end of the span, in milliseconds since 1970. Copy it from the same item of `time_gaps`."}
      additionalProperties: false

    TimeGapsAcceptedInputs:
      description: "Lists spans of the log's time that no leader has observed."
      type: "object"
      required: ["gaps"]
      properties:
        "gaps": {"type": "array", "items": {"$ref": "#/components/schemas/TimeGapInput"}, "minItems": 1, "maxItems": 32, "description": "The spans to accept, exactly as `time_gaps` in `GET /health` has them. The leader refuses any others."}
      additionalProperties: false
      examples: [{"gaps": [{"start_ms": 1767009600000, "end_ms": 1767614400000}]}]

    TimeGapsAcceptedStep:
      description: "An admin confirms that time has really passed while no leader ran. It then counts toward the age of records. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["TIME_GAPS_ACCEPTED"]}
        "inputs": {"$ref": "#/components/schemas/TimeGapsAcceptedInputs"}

    BackupFinishedInputs:
      description: "Names a backup that is stored and verified."
      type: "object"
      required: ["index"]
      properties:
        "index": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "The log index of the backup's state, as `swoosh snapshot inspect` shows it."}
      additionalProperties: false
      examples: [{"index": 5120}]

    BackupFinishedStep:
      description: "Reports that a backup is stored and verified. The cluster's status and its alert count the backup's age from here. It is signed by the role admin or backup. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BACKUP_FINISHED"]}
        "inputs": {"$ref": "#/components/schemas/BackupFinishedInputs"}

    BackupFailedInputs:
      description: "Says why a backup has failed."
      type: "object"
      required: ["reason"]
      properties:
        "reason": {"type": "string", "minLength": 1, "maxLength": 500, "description": "The error, as free text."}
      additionalProperties: false
      examples: [{"reason": "The disk is full."}]

    BackupFailedStep:
      description: "Reports why a backup has failed. The cluster's status shows that until the next one finishes. It is signed by the role admin or backup. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["BACKUP_FAILED"]}
        "inputs": {"$ref": "#/components/schemas/BackupFailedInputs"}

    MemberRejoinedInputs:
      description: "Names a node that has lost its store, and its new store."
      type: "object"
      required: ["node", "incarnation"]
      properties:
        "node": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of the node: a key of `Members.Nodes`."}
        "incarnation": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The id of the new store. Copy `incarnation` from the node's item of `consensus.peers` in another member's `GET /health`, where `rejoining` is true."}
      additionalProperties: false
      examples: [{"node": "node-2", "incarnation": "8c1f5e7a20d94b36"}]

    MemberRejoinedStep:
      description: "Accepts a node back into the cluster with a new store, after its disk was replaced or wiped. It is signed by the role admin or node. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MEMBER_REJOINED"]}
        "inputs": {"$ref": "#/components/schemas/MemberRejoinedInputs"}

    JoiningNodeInput:
      description: "Gives the address at which the other nodes reach a node that joins the cluster, and the key that the new node signs with."
      type: "object"
      required: ["host", "port", "principal"]
      properties:
        "host": {"type": "string", "description": "The host name or IP address at which the other nodes reach the new node, without brackets or port."}
        "port": {"type": "integer", "minimum": 1, "maximum": 65535, "description": "The new node's peer port, not its HTTP port."}
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal of the key that the new node signs with: `hmmm:pubkey:ed25519:` and 64 hex digits. It must not be registered yet."}
      additionalProperties: false

    MemberChangeBegunInputs:
      description: "Lists all nodes that will be members after the change."
      type: "object"
      required: ["members", "adding"]
      properties:
        "members": {"type": "array", "items": {"type": "string"}, "maxItems": 1000, "description": "1, 3 or 5 distinct node names: the keys of `Members.Nodes` that stay, and the names of the new nodes. A name in `Members.Retired` is refused."}
        "adding": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/JoiningNodeInput"}, "maxProperties": 1000, "description": "Maps exactly the names in `members` that are not members yet to their addresses and keys. Send `{}` if you only remove nodes."}
      additionalProperties: false
      examples: [{"members": ["node-1", "node-2", "node-4"], "adding": {"node-4": {"host": "node-4.example.com", "port": 7101, "principal": "hmmm:pubkey:ed25519:278117fc144c72340f67d0f2316e8386ceffbf2b2428c9c51fef7c597f1d426e"}}}]

    MemberChangeBegunStep:
      description: "An admin names the next set of members. Its new nodes begin to catch up, without a vote. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MEMBER_CHANGE_BEGUN"]}
        "inputs": {"$ref": "#/components/schemas/MemberChangeBegunInputs"}

    MemberChangeCancelledInputs:
      description: "Names a change of the cluster's members by the log index at which the change began."
      type: "object"
      required: ["begun_at"]
      properties:
        "begun_at": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "The log index at which the change began. Copy it from `Members.Change.BegunAt`."}
      additionalProperties: false
      examples: [{"begun_at": 5120}]

    MemberChangeCancelledStep:
      description: "An admin cancels a change of members that is not sealed. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MEMBER_CHANGE_CANCELLED"]}
        "inputs": {"$ref": "#/components/schemas/MemberChangeCancelledInputs"}

    ReadyMemberInput:
      description: "Describes a node that is ready for a change of the cluster's members."
      type: "object"
      required: ["incarnation", "principal"]
      properties:
        "incarnation": {"type": "string", "description": "The id of the node's store. Copy it from `member_change.ready` in `GET /members`."}
        "principal": {"type": "string", "minLength": 1, "maxLength": 200, "description": "The principal that the node signs with. Copy it from `member_change.ready` in `GET /members`."}
      additionalProperties: false

    MemberChangeSealedInputs:
      description: "Names the change of members to seal, and describes each of the next members as `GET /members` shows it. The seal puts the next members in force."
      type: "object"
      required: ["begun_at", "ready"]
      properties:
        "begun_at": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "The log index at which the change began. Copy it from `Members.Change.BegunAt`."}
        "ready": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/ReadyMemberInput"}, "maxProperties": 1000, "description": "Maps each name in `Members.Change.Members` to that node's store and key. Copy `member_change.ready` from the leader's `GET /members`."}
      additionalProperties: false
      examples: [{"begun_at": 5120, "ready": {"node-1": {"incarnation": "3a6d90c4f17b2e58", "principal": "hmmm:pubkey:ed25519:d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"}, "node-2": {"incarnation": "8c1f5e7a20d94b36", "principal": "hmmm:pubkey:ed25519:3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c"}, "node-4": {"incarnation": "d42b7f09a5c8e163", "principal": "hmmm:pubkey:ed25519:278117fc144c72340f67d0f2316e8386ceffbf2b2428c9c51fef7c597f1d426e"}}}]

    MemberChangeSealedStep:
      description: "The last step of the old members. The next members take over, new nodes' keys are registered, and removed nodes' keys are revoked. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MEMBER_CHANGE_SEALED"]}
        "inputs": {"$ref": "#/components/schemas/MemberChangeSealedInputs"}

    MemberChangeFinishedInputs:
      description: "Names a change of the cluster's members by the log index at which the change began."
      type: "object"
      required: ["begun_at"]
      properties:
        "begun_at": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "The log index at which the change began. Copy it from `Members.Change.BegunAt`."}
      additionalProperties: false
      examples: [{"begun_at": 5120}]

    MemberChangeFinishedStep:
      description: "The new members record that they have taken over. Removed nodes may be stopped. It is signed by the role admin or node. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["MEMBER_CHANGE_FINISHED"]}
        "inputs": {"$ref": "#/components/schemas/MemberChangeFinishedInputs"}

    ChartActivatedInputs:
      description: "Names the new statechart, and the nodes that have reported that they have it."
      type: "object"
      required: ["chart_hash", "version", "supported_by"]
      properties:
        "chart_hash": {"type": "string", "description": "The hash of the statechart to activate, from `charts` in `GET /health`. It must differ from `Chart.ChartHash`."}
        "version": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The `version` that this statechart declares, as a string, such as `9`."}
        "supported_by": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 128}, "maxItems": 1000, "description": "The names of the nodes whose `GET /health` lists the hash in `charts`. It must include every key of `Members.Nodes`."}
      additionalProperties: false
      examples: [{"chart_hash": "sha256-b2d04e86e80b6d24c63e902ba41f2e6d3f9a1c7e71c5a9f35a47f1c909d8b75a", "version": "9", "supported_by": ["node-1", "node-2", "node-3"]}]

    ChartActivatedStep:
      description: "An admin switches the cluster to another version of the statechart, which applies from the next log entry on. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["CHART_ACTIVATED"]}
        "inputs": {"$ref": "#/components/schemas/ChartActivatedInputs"}

    LedgerPrunedInputs:
      description: "Makes a project forget its oldest idempotency keys."
      type: "object"
      required: ["project", "before_index"]
      properties:
        "project": {"type": "string", "description": "The id of the project whose idempotency keys you want forgotten."}
        "before_index": {"type": "integer", "minimum": 0, "maximum": 9007199254740991, "description": "A log index of your choice, above `Ledgers.Horizons[project]` (0 if missing) and not past the log's end; keys applied before it are forgotten. It may be large, since each restore skips a billion indexes."}
      additionalProperties: false
      examples: [{"project": "atlas", "before_index": 4000}]

    LedgerPrunedStep:
      description: "An admin makes a project forget its oldest idempotency keys. A retry with one of them no longer gets its earlier result. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["LEDGER_PRUNED"]}
        "inputs": {"$ref": "#/components/schemas/LedgerPrunedInputs"}

    RolloutHaltedInputs:
      description: "Reports a stop sign, which is a measurement that halts the rollout of SWOOSH: its name, its value, and where it was measured."
      type: "object"
      required: ["sign", "value", "source"]
      properties:
        "sign": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The name of the stop condition, usually a key of `Rollout.Plan.stop`. Any name is accepted."}
        "value": {"type": "string", "minLength": 1, "maxLength": 128, "description": "The value that you measured, as a string."}
        "source": {"type": "string", "minLength": 1, "maxLength": 512, "description": "What or where you measured, as free text, such as `failed_percent`."}
      additionalProperties: false
      examples: [{"sign": "latency", "value": "1450", "source": "p99_ms"}]

    RolloutHaltedStep:
      description: "Halts the rollout from WHOOSH, because one of its stop conditions was met. It never resumes by itself. It is signed by the role admin or node. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ROLLOUT_HALTED"]}
        "inputs": {"$ref": "#/components/schemas/RolloutHaltedInputs"}

    RolloutStopLimitInput:
      description: "Defines one measurement that can halt the rollout of SWOOSH."
      type: "object"
      required: ["source", "limit"]
      properties:
        "source": {"type": "string", "minLength": 1, "maxLength": 128, "description": "What is measured: `differing_parts`, `failed_percent`, `p99_ms` or `quarantined_projects`. Any other word is accepted, but halts the rollout."}
        "limit": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "The highest value that you allow, as a count, a percentage or milliseconds, depending on `source`. A value above it halts the rollout."}
      additionalProperties: false

    RolloutPlannedInputs:
      description: "Says when a part of WHOOSH's routes may be switched to SWOOSH, and which measurements halt that rollout."
      type: "object"
      required: ["number", "clean_seconds", "events", "period_seconds", "stop"]
      properties:
        "number": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "A number of your choice for the plan. It must be higher than `Rollout.Plan.number`, if there is one."}
        "clean_seconds": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many seconds without a difference from WHOOSH you require before a part is switched. Time before this plan does not count."}
        "events": {"type": "integer", "minimum": 0, "maximum": 2147483647, "description": "How many compared requests you require before a part is switched."}
        "period_seconds": {"type": "integer", "minimum": 1, "maximum": 2147483647, "description": "Over how many seconds you want errors and latency measured. A part can be switched only if it has had a request within two such periods."}
        "stop": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/RolloutStopLimitInput"}, "maxProperties": 32, "description": "Maps a name of your choice for each stop condition (a stop sign) to its measurement and limit. It may be empty."}
      additionalProperties: false
      examples: [{"number": 1, "clean_seconds": 604800, "events": 1000, "period_seconds": 300, "stop": {"difference": {"source": "differing_parts", "limit": 0}, "latency": {"source": "p99_ms", "limit": 1000}}}]

    RolloutPlannedStep:
      description: "An admin sets the plan of the rollout, which says when parts may be switched and what halts it. Only a new plan ends a halt. It is signed by the role admin. Its project is `@cluster`."
      type: "object"
      required: ["transition", "inputs"]
      properties:
        "transition": {"type": "string", "enum": ["ROLLOUT_PLANNED"]}
        "inputs": {"$ref": "#/components/schemas/RolloutPlannedInputs"}

    Step:
      description: "A transition with its inputs"
      oneOf:
        - {"$ref": "#/components/schemas/ProjectCreatedStep"}
        - {"$ref": "#/components/schemas/ProjectClosedStep"}
        - {"$ref": "#/components/schemas/BootConfiguredStep"}
        - {"$ref": "#/components/schemas/BootLicenseGrantedStep"}
        - {"$ref": "#/components/schemas/BootLicenseFailedStep"}
        - {"$ref": "#/components/schemas/LicenseRenewedStep"}
        - {"$ref": "#/components/schemas/LicenseGraceStep"}
        - {"$ref": "#/components/schemas/LicenseExpiredStep"}
        - {"$ref": "#/components/schemas/IngestionSourcesResolvedStep"}
        - {"$ref": "#/components/schemas/IngestionFetchedStep"}
        - {"$ref": "#/components/schemas/IngestionValidatedStep"}
        - {"$ref": "#/components/schemas/IngestionRejectedStep"}
        - {"$ref": "#/components/schemas/IngestionIndexedStep"}
        - {"$ref": "#/components/schemas/IngestionFailedStep"}
        - {"$ref": "#/components/schemas/IngestionReindexRequestedStep"}
        - {"$ref": "#/components/schemas/IngestionIndexRolledBackStep"}
        - {"$ref": "#/components/schemas/CouncilProfilesLoadedStep"}
        - {"$ref": "#/components/schemas/CouncilRoleClaimedStep"}
        - {"$ref": "#/components/schemas/CouncilRoleReleasedStep"}
        - {"$ref": "#/components/schemas/CouncilQuorumCertStep"}
        - {"$ref": "#/components/schemas/CouncilToolingSyncedStep"}
        - {"$ref": "#/components/schemas/CouncilMemberEjectedStep"}
        - {"$ref": "#/components/schemas/CouncilReelectionCalledStep"}
        - {"$ref": "#/components/schemas/CouncilBoardSetStep"}
        - {"$ref": "#/components/schemas/CouncilSeatClaimedStep"}
        - {"$ref": "#/components/schemas/EnvironmentCapacityAllocatedStep"}
        - {"$ref": "#/components/schemas/EnvironmentEffectRequestedStep"}
        - {"$ref": "#/components/schemas/EnvironmentEffectConfirmedStep"}
        - {"$ref": "#/components/schemas/EnvironmentEffectRevertRequestedStep"}
        - {"$ref": "#/components/schemas/EnvironmentEffectRevertedStep"}
        - {"$ref": "#/components/schemas/EnvironmentProvisionedStep"}
        - {"$ref": "#/components/schemas/EnvironmentHealthyStep"}
        - {"$ref": "#/components/schemas/EnvironmentTrialRecordedStep"}
        - {"$ref": "#/components/schemas/EnvironmentDegradedStep"}
        - {"$ref": "#/components/schemas/EnvironmentDeprovisionedStep"}
        - {"$ref": "#/components/schemas/ExecutionBegunStep"}
        - {"$ref": "#/components/schemas/ExecutionPlanLockedStep"}
        - {"$ref": "#/components/schemas/ExecutionPlanChangedStep"}
        - {"$ref": "#/components/schemas/ExecutionTaskClaimedStep"}
        - {"$ref": "#/components/schemas/ExecutionTaskCompletedStep"}
        - {"$ref": "#/components/schemas/ExecutionTaskCompletedLateStep"}
        - {"$ref": "#/components/schemas/ExecutionTaskReleasedStep"}
        - {"$ref": "#/components/schemas/ExecutionReviewOpenedStep"}
        - {"$ref": "#/components/schemas/ExecutionApprovalRecordedStep"}
        - {"$ref": "#/components/schemas/ExecutionReviewRejectedStep"}
        - {"$ref": "#/components/schemas/ExecutionApprovedStep"}
        - {"$ref": "#/components/schemas/ExecutionSubmittedStep"}
        - {"$ref": "#/components/schemas/ExecutionSubmissionReceivedStep"}
        - {"$ref": "#/components/schemas/ExecutionSubmissionForwardedStep"}
        - {"$ref": "#/components/schemas/ExecutionNextWindowStep"}
        - {"$ref": "#/components/schemas/CyclePlanLockedStep"}
        - {"$ref": "#/components/schemas/CycleReviewOpenedStep"}
        - {"$ref": "#/components/schemas/CycleWorkAcceptedStep"}
        - {"$ref": "#/components/schemas/CycleSubmittedStep"}
        - {"$ref": "#/components/schemas/CycleEndedStep"}
        - {"$ref": "#/components/schemas/CycleInterruptedStep"}
        - {"$ref": "#/components/schemas/ResultsRemovedStep"}
        - {"$ref": "#/components/schemas/TasksAddedStep"}
        - {"$ref": "#/components/schemas/TaskEditedStep"}
        - {"$ref": "#/components/schemas/TaskIssueChangedStep"}
        - {"$ref": "#/components/schemas/TasksRevisedStep"}
        - {"$ref": "#/components/schemas/TasksConfiguredStep"}
        - {"$ref": "#/components/schemas/TaskBranchesSetStep"}
        - {"$ref": "#/components/schemas/TaskRulesChangedStep"}
        - {"$ref": "#/components/schemas/TaskClaimedStep"}
        - {"$ref": "#/components/schemas/TaskRenewedStep"}
        - {"$ref": "#/components/schemas/TaskSentBackStep"}
        - {"$ref": "#/components/schemas/TaskDoneStep"}
        - {"$ref": "#/components/schemas/TaskDoneLateStep"}
        - {"$ref": "#/components/schemas/TaskReturnedStep"}
        - {"$ref": "#/components/schemas/TaskAttemptRecordedStep"}
        - {"$ref": "#/components/schemas/TaskAnsweredStep"}
        - {"$ref": "#/components/schemas/TaskJudgedStep"}
        - {"$ref": "#/components/schemas/TaskHeldStep"}
        - {"$ref": "#/components/schemas/TaskPushAllowedStep"}
        - {"$ref": "#/components/schemas/TaskPushedStep"}
        - {"$ref": "#/components/schemas/TaskPushFailedStep"}
        - {"$ref": "#/components/schemas/TaskDelayedStep"}
        - {"$ref": "#/components/schemas/TaskMergedStep"}
        - {"$ref": "#/components/schemas/TaskReopenedStep"}
        - {"$ref": "#/components/schemas/TaskDroppedStep"}
        - {"$ref": "#/components/schemas/TaskStoppedStep"}
        - {"$ref": "#/components/schemas/TaskMessagedStep"}
        - {"$ref": "#/components/schemas/TaskRequestMadeStep"}
        - {"$ref": "#/components/schemas/TaskRequestAnsweredStep"}
        - {"$ref": "#/components/schemas/BudgetsSetStep"}
        - {"$ref": "#/components/schemas/AgentsPausedStep"}
        - {"$ref": "#/components/schemas/AgentsResumedStep"}
        - {"$ref": "#/components/schemas/AgentsPresentStep"}
        - {"$ref": "#/components/schemas/RunnersEnabledStep"}
        - {"$ref": "#/components/schemas/RunnerReportedStep"}
        - {"$ref": "#/components/schemas/LeasesExpiredStep"}
        - {"$ref": "#/components/schemas/CheckStartedStep"}
        - {"$ref": "#/components/schemas/CheckFinishedStep"}
        - {"$ref": "#/components/schemas/TargetMovedStep"}
        - {"$ref": "#/components/schemas/TargetResetStep"}
        - {"$ref": "#/components/schemas/BaseFollowedStep"}
        - {"$ref": "#/components/schemas/WorkLocatedStep"}
        - {"$ref": "#/components/schemas/TargetRebuildRequestedStep"}
        - {"$ref": "#/components/schemas/TargetRebuiltStep"}
        - {"$ref": "#/components/schemas/MergeWarningRaisedStep"}
        - {"$ref": "#/components/schemas/MergeWarningClearedStep"}
        - {"$ref": "#/components/schemas/TaskDeliverySetStep"}
        - {"$ref": "#/components/schemas/RepositoryIdentifiedStep"}
        - {"$ref": "#/components/schemas/TaskDeliveredStep"}
        - {"$ref": "#/components/schemas/TaskChangesRequestedStep"}
        - {"$ref": "#/components/schemas/TaskDeclinedStep"}
        - {"$ref": "#/components/schemas/TaskMergedAtForgeStep"}
        - {"$ref": "#/components/schemas/TaskMergeMissedStep"}
        - {"$ref": "#/components/schemas/TaskSteeredStep"}
        - {"$ref": "#/components/schemas/BriefAddedStep"}
        - {"$ref": "#/components/schemas/BriefRevisedStep"}
        - {"$ref": "#/components/schemas/BriefPlannedStep"}
        - {"$ref": "#/components/schemas/BriefVerifiedStep"}
        - {"$ref": "#/components/schemas/BriefCriterionUnmetStep"}
        - {"$ref": "#/components/schemas/BriefSteeredStep"}
        - {"$ref": "#/components/schemas/TasksRemovedStep"}
        - {"$ref": "#/components/schemas/ExecutionQuorumLostStep"}
        - {"$ref": "#/components/schemas/ControlRecoveredStep"}
        - {"$ref": "#/components/schemas/ControlPausedStep"}
        - {"$ref": "#/components/schemas/ControlResumedStep"}
        - {"$ref": "#/components/schemas/PolicyBreachedStep"}
        - {"$ref": "#/components/schemas/PolicyFindingsAddedStep"}
        - {"$ref": "#/components/schemas/PolicyFindingsApprovedStep"}
        - {"$ref": "#/components/schemas/PolicyQuarantineReleasedStep"}
        - {"$ref": "#/components/schemas/PolicyUpdatedStep"}
        - {"$ref": "#/components/schemas/PolicyBlockConfirmedStep"}
        - {"$ref": "#/components/schemas/RetentionSetStep"}
        - {"$ref": "#/components/schemas/RecordsRemovedStep"}
        - {"$ref": "#/components/schemas/ProjectErasedStep"}
        - {"$ref": "#/components/schemas/IdentityAddedStep"}
        - {"$ref": "#/components/schemas/IdentityRevokedStep"}
        - {"$ref": "#/components/schemas/InvitationIssuedStep"}
        - {"$ref": "#/components/schemas/InvitationAcceptedStep"}
        - {"$ref": "#/components/schemas/AgentRegisteredStep"}
        - {"$ref": "#/components/schemas/AdminAgentRegisteredStep"}
        - {"$ref": "#/components/schemas/FlagSetStep"}
        - {"$ref": "#/components/schemas/ClockAcceptedStep"}
        - {"$ref": "#/components/schemas/SettingSetStep"}
        - {"$ref": "#/components/schemas/ClusterRetentionSetStep"}
        - {"$ref": "#/components/schemas/TimeGapsAcceptedStep"}
        - {"$ref": "#/components/schemas/BackupFinishedStep"}
        - {"$ref": "#/components/schemas/BackupFailedStep"}
        - {"$ref": "#/components/schemas/MemberRejoinedStep"}
        - {"$ref": "#/components/schemas/MemberChangeBegunStep"}
        - {"$ref": "#/components/schemas/MemberChangeCancelledStep"}
        - {"$ref": "#/components/schemas/MemberChangeSealedStep"}
        - {"$ref": "#/components/schemas/MemberChangeFinishedStep"}
        - {"$ref": "#/components/schemas/ChartActivatedStep"}
        - {"$ref": "#/components/schemas/LedgerPrunedStep"}
        - {"$ref": "#/components/schemas/RolloutHaltedStep"}
        - {"$ref": "#/components/schemas/RolloutPlannedStep"}

    CouncilRoleDescriptionState:
      description: "Describes a role to the agents to whom it is offered. No rule reads it."
      type: "object"
      required: ["Role", "DisplayName", "Description", "Skills"]
      properties:
        "Role": {"type": "string", "description": "The name of the role, as claims give it."}
        "DisplayName": {"type": "string", "description": "The role's name for people, or empty."}
        "Description": {"type": "string", "description": "What the member in this role does, or empty."}
        "Skills": {"type": "array", "items": {"type": "string"}, "description": "The skills that the role asks for, in any words."}

    FormationState:
      description: "Says that the cluster forms the council by itself."
      type: "object"
      required: ["OptionalRoles", "UntilMs"]
      properties:
        "OptionalRoles": {"type": "array", "items": {"type": "string"}, "description": "The names of further roles that may be claimed, but may also stay open."}
        "UntilMs": {"type": "integer", "description": "When the cluster stops asking, in ms since 1970, or 0 for never."}
        "ProjectName": {"type": "string", "description": "A name for the project that is passed on to the agents. Missing if none was given."}
        "Descriptions": {"type": "array", "items": {"$ref": "#/components/schemas/CouncilRoleDescriptionState"}, "description": "Descriptions of the roles that are passed on to the agents. Missing if none were given."}

    MetaState:
      description: "Records the project's purpose and its statechart, as they were at PROJECT_CREATED."
      type: "object"
      required: ["Phase", "Version", "SchemaHash", "ChartHash", "ProjectID", "CreatedHLC", "Brief", "Repository", "PlannedRoles", "Formation"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["ABSENT", "CREATED"]}
        "Version": {"type": "string", "description": "The version of the statechart under which the project was created, such as `9`. No upgrade changes it."}
        "SchemaHash": {"type": "string", "description": "The hash of the state's shape (`sha256-` and 64 hex digits). Fields added after the first release do not count."}
        "ChartHash": {"type": "string", "description": "The hash of the statechart under which the project was created. The active one, which BOOT_CONFIGURED needs, is `Chart.ChartHash` of `@cluster`."}
        "ProjectID": {"type": "string", "description": "The id of the project, which proposals send as `project`."}
        "CreatedHLC": {"type": "string", "description": "The HLC of the project's creation, such as `2026-01-05T12:00:00.000+00:00#0`."}
        "Brief": {"type": "string", "description": "What the project is for, as free text."}
        "Repository": {"type": "string", "description": "The address of the project's repository, or empty."}
        "PlannedRoles": {"type": "array", "items": {"type": "string"}, "description": "The council roles that the project was created with. Those in force are `Council.PlannedRoles`."}
        "Formation": {"anyOf": [{"$ref": "#/components/schemas/FormationState"}, {"type": "null"}], "description": "Set if the cluster was asked to form the council by itself, or null. The one in force is `Council.Formation`."}
        "RepositoryID": {"type": "string", "description": "The forge's id for the repository, if it was known. `Tasks.Rules.Repository` replaces it once that is set."}

    LifecycleState:
      description: "Records which stage the project as a whole is in, and why and by whom it was closed."
      type: "object"
      required: ["Phase", "Reason", "ClosedBy"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["BOOT", "PROJECT_LIFECYCLE", "EXECUTION", "TERMINATED"]}
        "Reason": {"type": "string", "description": "The `reason` of the transition that ended the project. Empty before that, and after PROJECT_ERASED."}
        "ClosedBy": {"type": "string", "description": "The principal that ended the project. Empty before that, and after PROJECT_ERASED."}

    BootState:
      description: "Records the license check at a project's start."
      type: "object"
      required: ["Phase", "Licensed", "LicenseExpiry", "NodeID", "FactDigest"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["UNINITIALIZED", "LICENSE_CHECK", "LICENSED"]}
        "Licensed": {"type": "boolean", "description": "True from BOOT_LICENSE_GRANTED on, even if the license ends later. `License.Phase` has the current state."}
        "LicenseExpiry": {"type": "string", "description": "The end of the license that was granted at the start, as an RFC 3339 time, or empty. No renewal changes it."}
        "NodeID": {"type": "string", "description": "The id of the cluster, not of a node, so it is the same on every node. Empty until BOOT_CONFIGURED."}
        "FactDigest": {"type": "string", "description": "The digest of the license fact that BOOT_LICENSE_GRANTED used (`sha256-` and 64 hex digits), or empty."}

    ContentVersionState:
      description: "Identifies one indexed version of a project's content by its number and its hash."
      type: "object"
      required: ["Version", "ContentHash"]
      properties:
        "Version": {"type": "integer", "description": "The number of the version, from 1."}
        "ContentHash": {"type": "string", "description": "`sha256-` and 64 lower-case hex digits (docs/reference/hashes.md#content-hash)."}
        "SourceSet": {"type": "array", "items": {"type": "string"}, "description": "The sources of this version. It is missing if the version was replaced before statechart 9."}

    IngestionState:
      description: "Holds the versions of the project's content."
      type: "object"
      required: ["Phase", "SourceSet", "ContentHash", "ContentVersion", "LatestVersion", "Candidate", "Previous", "Validation", "LastError"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["DISCOVER", "FETCH", "VALIDATE", "INDEX", "READY"]}
        "SourceSet": {"type": "array", "items": {"type": "string"}, "description": "The addresses of the content's sources, sorted and distinct, from INGESTION_SOURCES_RESOLVED or INGESTION_REINDEX_REQUESTED."}
        "ContentHash": {"type": "string", "description": "The hash of the pinned version (docs/reference/hashes.md#content-hash), or empty until INGESTION_INDEXED. Send it as `content_hash` in COUNCIL_TOOLING_SYNCED, ENVIRONMENT_HEALTHY, EXECUTION_BEGUN, and to lock a plan."}
        "ContentVersion": {"type": "integer", "description": "The number of the pinned version, from 1, or 0 if there is none. A rollback can lower it."}
        "LatestVersion": {"type": "integer", "description": "The highest version number so far. A rollback does not lower it, so no number is used twice."}
        "Candidate": {"type": "string", "description": "The content hash from INGESTION_FETCHED, to send as `content_hash` in INGESTION_INDEXED. Empty outside the phases VALIDATE and INDEX."}
        "Previous": {"type": "array", "items": {"$ref": "#/components/schemas/ContentVersionState"}, "description": "Up to 32 earlier versions, newest last. In READY, INGESTION_INDEX_ROLLED_BACK pins the last of them."}
        "Validation": {"type": "object", "additionalProperties": {"type": "string"}, "description": "The `outcomes` of INGESTION_VALIDATED, which are any words, by the name of the check. A new fetch empties it."}
        "LastError": {"type": "string", "description": "The `reason` of the latest failure or rollback. It is emptied when ingestion begins again."}
        "PinnedSourceSet": {"type": "array", "items": {"type": "string"}, "description": "The sources of the pinned version, while `SourceSet` has those of the next one."}
        "RolledBackSources": {"type": "array", "items": {"type": "string"}, "description": "The sources that were rolled back since a version was last indexed. The helper does not ingest them again."}

    ClaimState:
      description: "Records an agent's claim to a council role."
      type: "object"
      required: ["Agent", "Principal"]
      properties:
        "Agent": {"type": "string", "description": "The name that the agent gives itself."}
        "Principal": {"type": "string", "description": "The principal that signed the claim, or the caller on whose behalf a node signed, such as `whoosh:<id>`."}

    MemberState:
      description: "Identifies one member of the certified council, and its role."
      type: "object"
      required: ["Role", "Agent", "Principal"]
      properties:
        "Role": {"type": "string", "description": "The name of the council role."}
        "Agent": {"type": "string", "description": "The name that the agent gave itself in its claim."}
        "Principal": {"type": "string", "description": "The agent's principal, or `whoosh:<id>` for an agent without a key."}

    CertifiedVoteState:
      description: "Holds one elector's signature in a quorum certificate."
      type: "object"
      required: ["Elector", "Signature"]
      properties:
        "Elector": {"type": "string", "description": "The elector's principal."}
        "Signature": {"type": "string", "description": "The Ed25519 signature of the vote as it was sent, in base64url (docs/reference/signatures.md#the-format-of-a-vote)."}

    CertificateState:
      description: "Holds the quorum certificate with which the council was elected."
      type: "object"
      required: ["Election", "MemberSetHash", "Threshold", "Votes"]
      properties:
        "Election": {"type": "integer", "description": "The number of the election that the votes are for."}
        "MemberSetHash": {"type": "string", "description": "The hash of the members that the electors have voted for. It equals `Council.MemberSetHash`."}
        "Threshold": {"type": "integer", "description": "How many votes were needed."}
        "Votes": {"type": "array", "items": {"$ref": "#/components/schemas/CertifiedVoteState"}, "description": "The votes that counted, sorted by elector. Each is a vote for `approve`."}

    BoardRuleState:
      description: "Says that a council works on the task board."
      type: "object"
      required: ["BriefOwner", "WorkMs", "ReviewMs"]
      properties:
        "BriefOwner": {"type": "string", "description": "The role whose member plans the goals. If it is empty or not a required role, the council's first role does."}
        "WorkMs": {"type": "integer", "description": "After how many milliseconds the phase WORK may end although tasks are left."}
        "ReviewMs": {"type": "integer", "description": "After how many milliseconds REVIEW and REVERB may each end although tasks are left."}

    ReportReferenceState:
      description: "Identifies a report: the whole text and the artifacts that came with a step. Since statechart 13."
      type: "object"
      required: ["Seq", "Hash"]
      properties:
        "Seq": {"type": "integer", "description": "The sequence number of the step's record. `GET /reports/{seq}` returns the report."}
        "Hash": {"type": "string", "description": "`sha256-` and `H(\"step-report\", report)` (docs/reference/hashes.md)."}

    RolesRequestState:
      description: "Says which request has set a council's roles."
      type: "object"
      required: ["Election", "AppliedMs"]
      properties:
        "Election": {"type": "integer", "description": "The number of the election that the request has begun."}
        "AppliedMs": {"type": "integer", "description": "When it was applied, in ms since 1970."}
        "Report": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the request's brief and repository, if those were not the project's."}

    CouncilState:
      description: "Holds the roles, claims and members of a project's council."
      type: "object"
      required: ["Phase", "PlannedRoles", "Electorate", "Threshold", "Election", "Claims", "Releases", "Members", "MemberSetHash", "Certificate", "ToolPins", "Basis", "Formation"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["PLAN_ROLES", "ELECT", "TOOLING_SYNC", "READY"]}
        "PlannedRoles": {"type": "array", "items": {"type": "string"}, "description": "The roles that must all be claimed before the council is certified, from COUNCIL_PROFILES_LOADED."}
        "Electorate": {"type": "array", "items": {"type": "string"}, "description": "The principals that may vote, sorted, from COUNCIL_PROFILES_LOADED."}
        "Threshold": {"type": "integer", "description": "How many votes decide, or 0 before the first election. Send it as `threshold` in COUNCIL_QUORUM_CERT."}
        "Election": {"type": "integer", "description": "The number of the latest election, or 0 before the first. Votes, and inputs with votes, name it as `election`."}
        "Claims": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/ClaimState"}, "description": "The claims in the running election, by role. COUNCIL_QUORUM_CERT turns them into `Members`, and empties this."}
        "Releases": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "How often COUNCIL_ROLE_RELEASED has freed each role in this election, by role; a missing role means 0. The count distinguishes a later claim from a repeated request."}
        "Members": {"type": "array", "items": {"$ref": "#/components/schemas/MemberState"}, "description": "The members that COUNCIL_QUORUM_CERT has certified, sorted by role. Empty during an election."}
        "MemberSetHash": {"type": "string", "description": "The hash of `Members`, to send as `member_set_hash` when execution begins or a plan is locked. It is empty during an election, so voters hash `Claims` themselves (docs/reference/signatures.md#the-format-of-a-vote)."}
        "Certificate": {"anyOf": [{"$ref": "#/components/schemas/CertificateState"}, {"type": "null"}], "description": "The certificate of the current members. Null while there are none."}
        "ToolPins": {"type": "object", "additionalProperties": {"type": "string"}, "description": "The pins from COUNCIL_TOOLING_SYNCED, by the tool's name. A pin is a version or a range such as `>=1.4,<2`, or `#` and the hash of the server's tools, or both."}
        "Basis": {"type": "string", "description": "The content hash that COUNCIL_TOOLING_SYNCED has named last, or empty. It must equal `Ingestion.ContentHash` before execution begins or a plan is locked."}
        "Formation": {"anyOf": [{"$ref": "#/components/schemas/FormationState"}, {"type": "null"}], "description": "Set if the cluster forms the council by itself. Null if the council's own electors must vote."}
        "Removed": {"type": "array", "items": {"$ref": "#/components/schemas/MemberState"}, "description": "The latest 64 agents from which people have taken a role, newest last, or missing. With a `Formation`, they cannot claim that role again while they are listed."}
        "Board": {"$ref": "#/components/schemas/BoardRuleState", "description": "Present if the council works on the task board, by COUNCIL_BOARD_SET or the setting `council_tasks`. The transitions `CYCLE_*` then run its cycle."}
        "Continuing": {"type": "array", "items": {"$ref": "#/components/schemas/MemberState"}, "description": "The members that keep their rights while a council on the board elects a replacement for another member. Ignore it outside the phase ELECT, since the end of the election does not remove it."}
        "Request": {"$ref": "#/components/schemas/RolesRequestState", "description": "The latest COUNCIL_PROFILES_LOADED that the leader has not proposed by itself. Since statechart 12."}
        "VacatedMs": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "When each role last lost its claimant or member, in ms since 1970, by role. Since statechart 12."}

    AssetState:
      description: "Describes one provisioned asset and the progress of its effect."
      type: "object"
      required: ["State", "Kind", "Units", "Effect", "Receipt", "Index"]
      properties:
        "State": {"type": "string", "description": "`ALLOCATED`, `REQUESTED`, `CONFIRMED`, `REVERTING` or `REVERTED`."}
        "Kind": {"type": "string", "description": "The kind of resource, in a word that the provisioner understands. No guard reads it."}
        "Units": {"type": "integer", "description": "The capacity that the asset needs, in the same unit as `units_free` of the capacity fact."}
        "Effect": {"type": "string", "description": "The name of the latest request to create or remove the asset, or empty. Send it as `effect` in ENVIRONMENT_EFFECT_CONFIRMED or ENVIRONMENT_EFFECT_REVERTED."}
        "Receipt": {"type": "string", "description": "The hash of the provisioner's latest receipt (`sha256-` and 64 hex digits), or empty before the first."}
        "Index": {"type": "integer", "description": "The log index of the latest request, or 0. A provisioner refuses requests with a lower index (docs/reference/effect-hooks.md)."}

    TrialState:
      description: "Records a trial run of the board's setup command."
      type: "object"
      required: ["Setup", "Passed", "ContentHash", "EndedMs", "Output"]
      properties:
        "Setup": {"type": "string", "description": "The command that was tried. Empty if the board had none."}
        "Passed": {"type": "boolean", "description": "Whether the command succeeded."}
        "ContentHash": {"type": "string", "description": "The value of `Ingestion.ContentHash` when the run was recorded."}
        "EndedMs": {"type": "integer", "description": "When the run was recorded, in ms since 1970."}
        "Output": {"type": "string", "description": "The command's output as text, or empty."}

    EnvironmentState:
      description: "Holds the project's resources in outside systems, which are called assets."
      type: "object"
      required: ["Phase", "Assets", "EnvironmentHash", "Health", "Basis", "Allocation"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["ALLOCATE", "PROVISION", "HEALTHCHECK", "READY", "DEGRADED"]}
        "Assets": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/AssetState"}, "description": "The assets by name, from ENVIRONMENT_CAPACITY_ALLOCATED until ENVIRONMENT_DEPROVISIONED."}
        "EnvironmentHash": {"type": "string", "description": "`sha256-` and 64 hex digits, or empty until ENVIRONMENT_PROVISIONED sets it; without assets, ENVIRONMENT_HEALTHY does. Send it as `environment_hash` when execution begins or a plan is locked."}
        "Health": {"type": "string", "description": "`green` after ENVIRONMENT_HEALTHY, or the free text of `reason` after ENVIRONMENT_DEGRADED and ENVIRONMENT_DEPROVISIONED. Empty at first, and after each allocation."}
        "Basis": {"type": "string", "description": "The content hash that ENVIRONMENT_HEALTHY has named, or empty outside the phase READY. It must equal `Ingestion.ContentHash` before execution begins or a plan is locked."}
        "Allocation": {"type": "integer", "description": "How often ENVIRONMENT_CAPACITY_ALLOCATED was accepted. It is not an amount of capacity."}
        "WithdrawnBy": {"type": "string", "description": "The principal of the operator who took the environment out of service, if any. While it is present, only an operator may propose ENVIRONMENT_HEALTHY."}
        "Trial": {"$ref": "#/components/schemas/TrialState", "description": "The last trial run, from ENVIRONMENT_TRIAL_RECORDED, if any. CYCLE_PLAN_LOCKED needs one that has passed with the board's current setup command."}
        "NeverHealthy": {"type": "boolean", "description": "True from ENVIRONMENT_PROVISIONED until the assets first go into service, since statechart 10. Otherwise missing."}

    DeliveredWorkState:
      description: "Describes the work of one task, as it was when its cycle submitted it."
      type: "object"
      required: ["Task", "Commit", "Merged", "PullRequest"]
      properties:
        "Task": {"type": "string", "description": "The id of the task on the board."}
        "Commit": {"type": "string", "description": "The full hash of the accepted commit. Empty for a result outside the repository."}
        "Merged": {"type": "string", "description": "The full hash of the merge commit. Empty if the work was in an open pull request, or has no commit."}
        "PullRequest": {"type": "string", "description": "The URL of the work's pull request. Empty if it has none."}

    BoardPlanState:
      description: "Lists the board's tasks that a council has locked into its plan for one cycle."
      type: "object"
      required: ["Tasks", "LockedMs", "Accepted", "Delivered"]
      properties:
        "Tasks": {"type": "array", "items": {"type": "string"}, "description": "The ids of the planned tasks, which are keys of `Tasks.Entries`."}
        "LockedMs": {"type": "integer", "description": "The time of CYCLE_PLAN_LOCKED, in ms since 1970."}
        "Accepted": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that CYCLE_WORK_ACCEPTED has accepted, including those that earlier cycles have accepted and not submitted."}
        "Delivered": {"type": "array", "items": {"$ref": "#/components/schemas/DeliveredWorkState"}, "description": "The work that CYCLE_SUBMITTED has submitted in this cycle."}

    PlanState:
      description: "Holds a council's locked plan, and the hashes of the content, members and environment that it is based on."
      type: "object"
      required: ["PlanHash", "ContentHash", "MemberSetHash", "EnvironmentHash", "WindowID", "DeadlineBeat", "DeadlineMs", "ClaimBeats", "ClaimMs"]
      properties:
        "PlanHash": {"type": "string", "description": "`sha256-` and 64 hex digits, which EXECUTION_PLAN_LOCKED has named or CYCLE_PLAN_LOCKED has computed. EXECUTION_SUBMITTED needs it as `plan_hash`."}
        "ContentHash": {"type": "string", "description": "`Ingestion.ContentHash` when the plan was locked. The guard `pins_hold` refuses if that differs now."}
        "MemberSetHash": {"type": "string", "description": "`Council.MemberSetHash` when the plan was locked. The guard `pins_hold` refuses if that differs now."}
        "EnvironmentHash": {"type": "string", "description": "`Environment.EnvironmentHash` when the plan was locked. The guard `pins_hold` refuses if that differs now."}
        "WindowID": {"type": "string", "description": "The window in which the plan was locked."}
        "DeadlineBeat": {"type": "integer", "description": "The beat index from which the review may begin although tasks are unfinished, or 0 for no such deadline."}
        "DeadlineMs": {"type": "integer", "description": "When the review may begin although tasks are unfinished, in ms since 1970, or 0 for no such deadline. If the plan has `Board`, it is the deadline of the current phase only."}
        "ClaimBeats": {"type": "integer", "description": "How many beats a claim to a task in `Execution.Tasks` lasts, or 0 for no such limit."}
        "ClaimMs": {"type": "integer", "description": "How many milliseconds a claim to a task in `Execution.Tasks` lasts, or 0 for no such limit."}
        "Board": {"$ref": "#/components/schemas/BoardPlanState", "description": "The plan's tasks on the board. Missing if the plan has tasks of its own."}

    VerdictState:
      description: "Holds a reviewer's latest verdict on a task."
      type: "object"
      required: ["Verdict", "Reason"]
      properties:
        "Verdict": {"type": "string", "description": "`approve` or `reject`."}
        "Reason": {"type": "string", "description": "The reviewer's reason. It may be empty for an approval."}
        "Signature": {"type": "string", "description": "The reviewer's signature as 128 hex digits, if the approval of a board's task had one. Nodes do not verify it (docs/reference/receipt-format.md#the-receipt-of-a-merge)."}
        "ByOperator": {"type": "boolean", "description": "True if an operator has judged a council's task, since statechart 7. Otherwise missing, also for an operator's verdict on a board without a council."}
        "Role": {"type": "string", "description": "The reviewer's role in a council on the board, since statechart 7. Missing for any other reviewer."}
        "Report": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the whole reason, if the verdict came with one."}

    TaskState:
      description: "Holds one task of a council's plan."
      type: "object"
      required: ["Title", "State", "Owner", "ExpiresBeat", "ExpiresMs", "Evidence", "Verdicts", "Rejections", "Releases"]
      properties:
        "Title": {"type": "string", "description": "What is to be done, as the plan states it."}
        "State": {"type": "string", "description": "`OPEN`, `CLAIMED` or `DONE`. An approved task stays `DONE`."}
        "Owner": {"type": "string", "description": "The principal of the member who has claimed or completed the task. Empty while it is open."}
        "ExpiresBeat": {"type": "integer", "description": "The beat index at which the claim expires. 0 without a claim, or without such a limit."}
        "ExpiresMs": {"type": "integer", "description": "When the claim expires, in ms since 1970. 0 without a claim, or without such a limit."}
        "Evidence": {"type": "string", "description": "The address of the result, as its owner has reported it. Empty unless the task is `DONE`."}
        "Verdicts": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/VerdictState"}, "description": "The verdicts of EXECUTION_APPROVAL_RECORDED, by the reviewer's principal. A new result removes them all, and EXECUTION_REVIEW_REJECTED all but an operator's approval."}
        "Rejections": {"type": "array", "items": {"type": "string"}, "description": "The latest 16 reasons with which reviewers have sent the task back, newest last."}
        "Releases": {"type": "integer", "description": "How often a release or rejection has reopened the task. It distinguishes a later claim from a repeated request."}
        "Result": {"type": "string", "description": "The text of the latest result, if it had one. It stays after a rejection. Since statechart 6."}
        "LastOwner": {"type": "string", "description": "The principal whose claim was released, who may still propose EXECUTION_TASK_COMPLETED_LATE. Missing once the task is claimed again or done. Since statechart 6."}
        "SinceMs": {"type": "integer", "description": "When the task entered its state or got its result, in ms since 1970. Since statechart 12."}
        "ClaimedMs": {"type": "integer", "description": "When the task was last claimed, in ms since 1970. Since statechart 12."}
        "RejectedResults": {"type": "array", "items": {"type": "string"}, "description": "Hashes of the latest 16 rejected results that callers of WHOOSH's routes have sent. Since statechart 12."}
        "ResultReport": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the whole of `Result` and all artifacts, if the result came with one."}
        "ReasonReport": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report of the release or the rejection that has last reopened the task, if that came with one."}

    SlurpSubmissionState:
      description: "Records the artifacts that were submitted to SLURP in one window."
      type: "object"
      required: ["PlanHash", "WindowID", "Artifacts", "Submitter"]
      properties:
        "PlanHash": {"type": "string", "description": "The `PlanHash` of the plan under which the artifacts were made."}
        "WindowID": {"type": "string", "description": "The value of `Execution.ActiveWindowID` at the submission."}
        "Artifacts": {"type": "array", "items": {"type": "string"}, "description": "The hashes of the artifacts, each `sha256-` and 64 hex digits. CYCLE_SUBMITTED gives one, for its list of work."}
        "Submitter": {"type": "string", "description": "The principal that has submitted them. For a forwarded result it is the member, and not the leader."}
        "Report": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the text and the artifacts' addresses, if the submission came with one."}

    MemberSubmissionState:
      description: "Holds a member's result until it is submitted in REVERB, from statechart 8 on."
      type: "object"
      required: ["Submitter", "Artifacts", "Evidence", "Result", "Task"]
      properties:
        "Submitter": {"type": "string", "description": "The member's principal, or `whoosh:<id>` for an agent without a key."}
        "Artifacts": {"type": "array", "items": {"type": "string"}, "description": "The hashes of the artifacts, each `sha256-` and 64 hex digits."}
        "Evidence": {"type": "string", "description": "The address of the result, for reviewers."}
        "Result": {"type": "string", "description": "The text of the result, or empty."}
        "Task": {"type": "string", "description": "The id of the task in `Execution.Tasks` as which it is reviewed. It may change when the result joins a plan."}
        "Releases": {"type": "integer", "description": "That task's `Releases` when the result joined the plan, and missing until then. If the task's count is higher now, the result was rejected."}
        "Report": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the whole text and the artifacts' addresses, if the result came with one."}

    ExecutionState:
      description: "Holds the council's plan, tasks and verdicts."
      type: "object"
      required: ["Phase", "Plan", "Tasks", "ActiveWindowID", "BeatIndex", "Submissions", "History"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["IDLE", "PLAN", "WORK", "REVIEW", "REVERB"]}
        "Plan": {"anyOf": [{"$ref": "#/components/schemas/PlanState"}, {"type": "null"}], "description": "The plan from EXECUTION_PLAN_LOCKED or CYCLE_PLAN_LOCKED. Null in the phases IDLE and PLAN."}
        "Tasks": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/TaskState"}, "description": "The tasks of the locked plan, by id. Empty for a council on the board, which uses `Tasks.Entries`."}
        "ActiveWindowID": {"type": "string", "description": "The window of the last accepted transition that has a time class, or empty. Send it as `window_id` in transitions of the class reverb."}
        "BeatIndex": {"type": "integer", "description": "The newest beat that was known when `ActiveWindowID` was last set, or 0. It is not the current beat."}
        "Submissions": {"type": "array", "items": {"$ref": "#/components/schemas/SlurpSubmissionState"}, "description": "The latest 64 submissions for curation, of all cycles, newest last."}
        "History": {"type": "array", "items": {"type": "string"}, "description": "The plan hashes of the latest 64 completed cycles, newest last. Dropped and interrupted ones are left out."}
        "MemberSubmissions": {"type": "array", "items": {"$ref": "#/components/schemas/MemberSubmissionState"}, "description": "The results from EXECUTION_SUBMISSION_RECEIVED that are not forwarded yet. Missing if there are none."}

    LicenseState:
      description: "Says whether the project is licensed to work and to send outbound traffic."
      type: "object"
      required: ["Phase", "FactDigest", "GraceUntil"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["NONE", "ACTIVE", "GRACE", "EXPIRED"]}
        "FactDigest": {"type": "string", "description": "The digest of the fact that BOOT_LICENSE_GRANTED or LICENSE_RENEWED used last (`sha256-` and 64 hex digits). Empty in the phases NONE and EXPIRED."}
        "GraceUntil": {"type": "integer", "description": "The end of the grace period, in ms since 1970, from LICENSE_GRACE. 0 outside the phase GRACE."}

    PauseState:
      description: "Records whether an operator has paused the project."
      type: "object"
      required: ["Phase", "Reason", "By", "SinceHLC"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["RUNNING", "PAUSED"]}
        "Reason": {"type": "string", "description": "The `reason` of the latest CONTROL_PAUSED or CONTROL_RESUMED. Empty if there was neither."}
        "By": {"type": "string", "description": "The principal of the operator who last paused or resumed the project, or empty."}
        "SinceHLC": {"type": "string", "description": "The HLC at which it was last paused or resumed, such as `2026-01-05T12:00:00.000+00:00#0`, or empty."}

    RecoveryState:
      description: "Records whether execution is on hold because too few members of the council are present."
      type: "object"
      required: ["Phase", "Reason", "SinceHLC"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["STEADY", "RECOVERY"]}
        "Reason": {"type": "string", "description": "A sentence that says how many members were present at EXECUTION_QUORUM_LOST. Empty in the phase STEADY."}
        "SinceHLC": {"type": "string", "description": "The HLC at which recovery last began or ended, such as `2026-01-05T12:00:00.000+00:00#0`, or empty."}

    PolicyFindingState:
      description: "Describes a finding for which a project is quarantined. The value that was found never enters the state."
      type: "object"
      required: ["Rule", "Severity", "Location", "ValueHash", "Principal"]
      properties:
        "Rule": {"type": "string", "description": "The name of the scanner's rule that has matched."}
        "Severity": {"type": "string", "description": "The scanner's word, usually `low`, `medium`, `high`, `critical` or `quarantine`. Others may occur."}
        "Location": {"type": "string", "description": "Where the value was found, such as `path:line` in content or `inputs.brief` in a request, or empty."}
        "ValueHash": {"type": "string", "description": "The hash of the value that was found (`sha256-` and 64 hex digits), or empty."}
        "Principal": {"type": "string", "description": "The principal whose request contained the value, or else the one that has reported the finding."}

    PolicyState:
      description: "Records whether the project is quarantined, and for which findings."
      type: "object"
      required: ["Phase", "Quarantined", "Rationale", "Findings", "PolicyVersion"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["CLEAR", "QUARANTINED"]}
        "Quarantined": {"type": "boolean", "description": "True exactly in the phase QUARANTINED."}
        "Rationale": {"type": "string", "description": "Why the project is quarantined. In the phase CLEAR, it describes the latest release or policy update, if any."}
        "Findings": {"type": "array", "items": {"$ref": "#/components/schemas/PolicyFindingState"}, "description": "The findings of the current quarantine. POLICY_QUARANTINE_RELEASED must name the rule and location of each."}
        "PolicyVersion": {"type": "string", "description": "The version of the policy that a quarantine or POLICY_UPDATED has named last, or empty."}
        "Released": {"type": "array", "items": {"$ref": "#/components/schemas/PolicyFindingState"}, "description": "The latest 8192 findings that a person has released or approved, newest last, or missing. They cause no new quarantine when a scan of the content finds them again."}
        "Allowed": {"type": "array", "items": {"$ref": "#/components/schemas/PolicyFindingState"}, "description": "The latest 256 findings that pass only because the policy of POLICY_UPDATED allows them, or missing."}
        "FurtherFindings": {"type": "array", "items": {"$ref": "#/components/schemas/PolicyFindingState"}, "description": "The findings from POLICY_FINDINGS_ADDED, and others for which `Findings` has no room, or missing. `further` in POLICY_QUARANTINE_RELEASED says how many of them are released, from the first."}

    BudgetState:
      description: "Limits tokens and cost. The budget is spent when either limit is reached."
      type: "object"
      required: ["Tokens", "CostMicros"]
      properties:
        "Tokens": {"type": ["integer", "null"], "description": "The limit on the sum of input and output tokens. Null means no limit."}
        "CostMicros": {"type": ["integer", "null"], "description": "The limit on the cost, in millionths of a US dollar. Null means no limit."}

    AgentPauseState:
      description: "Records that a person has paused all agents."
      type: "object"
      required: ["SinceMs", "Now"]
      properties:
        "SinceMs": {"type": "integer", "description": "The time of the latest AGENTS_PAUSED, in ms since 1970."}
        "Now": {"type": "boolean", "description": "True if running attempts must stop too, and give their tasks back. Otherwise they may finish."}

    AnsweredQuestionState:
      description: "Holds an agent's question about a task, and a person's answer."
      type: "object"
      required: ["Question", "Answer"]
      properties:
        "Question": {"type": "string", "description": "The question. In `Tasks.Rules.Answers` it is cut to 300 characters, and may be empty."}
        "Answer": {"type": "string", "description": "The person's answer, as free text."}

    DeliveryState:
      description: "Says that accepted work is delivered as pull requests, and that only the forge merges the work."
      type: "object"
      required: ["Forge", "Reopens"]
      properties:
        "Forge": {"type": "string", "description": "The API of the forge: `github`, `gitlab` or `gitea`. Forgejo uses `gitea`."}
        "Reopens": {"type": "boolean", "description": "True if a task whose pull request is closed is reopened, which counts as a failed attempt. Otherwise the task waits for a person."}
        "Stacks": {"type": "boolean", "description": "True if a task may begin as soon as its dependencies are in open pull requests, and otherwise missing. Since statechart 6."}

    RepositoryIdentityState:
      description: "Identifies a project's repository at its forge."
      type: "object"
      required: ["Id", "Address", "Former"]
      properties:
        "Id": {"type": "string", "description": "The forge's id for the repository, which stays when that is renamed or transferred."}
        "Address": {"type": "string", "description": "The address of the repository's web page, as it was last seen."}
        "Former": {"type": "array", "items": {"type": "string"}, "description": "Its earlier addresses, oldest first."}

    TaskRulesState:
      description: "Holds the rules by which a project's tasks are merged into its repository."
      type: "object"
      required: ["Base", "Target", "Check", "Approvals", "Tries"]
      properties:
        "Base": {"type": "string", "description": "The name of the branch on which agents begin. Empty means the repository's default branch."}
        "Target": {"type": "string", "description": "The name of the branch into which accepted work is merged. Empty means `swoosh/merged`."}
        "Check": {"type": "string", "description": "The shell command that must succeed before a merge; an empty one checks nothing. Send it as `command` in CHECK_FINISHED."}
        "Approvals": {"type": "integer", "description": "How many agents must approve a submission, which may be 0. An operator's approval is enough by itself."}
        "Tries": {"type": "integer", "description": "The retry limit. After this many failed attempts, a task is STUCK and a person decides."}
        "Setup": {"type": "string", "description": "The shell command that prepares each workspace. Send it as `setup` in CHECK_FINISHED and ENVIRONMENT_TRIAL_RECORDED."}
        "Protected": {"type": "array", "items": {"type": "string"}, "description": "Patterns of paths, in the style of gitignore, whose change needs a person's approval."}
        "Caches": {"type": "array", "items": {"type": "string"}, "description": "The ignored folders that are kept from one check to the next, relative to the repository's root."}
        "TaskBudget": {"$ref": "#/components/schemas/BudgetState", "description": "What each task may use, from BUDGETS_SET. No attempt at a task begins once it has spent this."}
        "DayBudget": {"$ref": "#/components/schemas/BudgetState", "description": "What all tasks together may use in a day (UTC), from BUDGETS_SET. No attempt begins once it is spent."}
        "Paused": {"$ref": "#/components/schemas/AgentPauseState", "description": "Present from AGENTS_PAUSED until AGENTS_RESUMED. No attempt begins in that time."}
        "FollowUps": {"type": "integer", "description": "How many tasks agents may add in total. Missing means any number, and 0 means none."}
        "Answers": {"type": "array", "items": {"$ref": "#/components/schemas/AnsweredQuestionState"}, "description": "The latest 16 answers that apply to every task. TASK_ANSWERED with `for_all` also adds one."}
        "Delivery": {"$ref": "#/components/schemas/DeliveryState", "description": "Present if a forge merges the tasks instead of a merger, from TASK_DELIVERY_SET."}
        "Repository": {"$ref": "#/components/schemas/RepositoryIdentityState", "description": "The project's repository at its forge, from REPOSITORY_IDENTIFIED. Since statechart 10."}

    UsageState:
      description: "Holds the tokens and cost of one or more attempts, as their agents report them."
      type: "object"
      required: ["InputTokens", "OutputTokens", "CachedTokens", "CostMicros"]
      properties:
        "InputTokens": {"type": ["integer", "null"], "description": "The input tokens, including `CachedTokens`. Null means unknown, not zero."}
        "OutputTokens": {"type": ["integer", "null"], "description": "The output tokens. Null means unknown, not zero."}
        "CachedTokens": {"type": ["integer", "null"], "description": "How many of the input tokens were cached. Null means unknown, not zero."}
        "CostMicros": {"type": ["integer", "null"], "description": "The cost in millionths of a US dollar. Null means unknown, not zero."}

    ConflictSourceState:
      description: "Identifies a merge conflict, so that a repeat of the same conflict can be recognised."
      type: "object"
      required: ["Cause", "Commit"]
      properties:
        "Cause": {"type": "string", "description": "`files` (git cannot merge), `discarded_work` (built on a tip that a reset has discarded), `dropped_base` (built on a commit that the branch lacks) or `pushed_commits` (a person has pushed to the pull request)."}
        "Commit": {"type": "string", "description": "The full hash of the discarded, dropped or pushed commit. For `files`, it is the target branch's oldest change to the conflicting files that the submission lacks."}

    AttemptState:
      description: "Records one finished run of one agent on one task."
      type: "object"
      required: ["Number", "Role", "Agent", "Owner", "Outcome", "StartedMs", "EndedMs", "Cause", "Reason", "Base", "Merges", "Usage", "Transcript", "Kind"]
      properties:
        "Number": {"type": "integer", "description": "The number of the task's claim, from 1. A review has the number of the attempt that it reviewed."}
        "Role": {"type": "string", "description": "`work` or `review`."}
        "Agent": {"type": "string", "description": "The name that the agent gave itself."}
        "Owner": {"type": "string", "description": "The agent's principal."}
        "Outcome": {"type": "string", "description": "`submitted`, `failed`, `blocked`, `question`, `unavailable`, `interrupted` or `conflict`. `submitted` later becomes `failed` or `conflict` if the work is rejected or cannot be merged. It stays after an operator's rejection, and after a person's review at the forge."}
        "StartedMs": {"type": "integer", "description": "When the attempt began, in ms since 1970."}
        "EndedMs": {"type": "integer", "description": "When its end was recorded, in ms since 1970."}
        "Cause": {"type": "string", "description": "Why the agent was unavailable or interrupted: `login`, `limit`, `outage`, `machine`, `unknown`, `stopped`, `sleep`, `lease`, `budget` or `pause`. Empty if there is no such cause."}
        "Reason": {"type": "string", "description": "The first 300 characters of the reason for the outcome, or empty."}
        "Base": {"type": "string", "description": "The full hash of the commit on which the attempt began. Empty if the agent did not report it."}
        "Merges": {"type": "integer", "description": "How many of the board's tasks were finished when the attempt began, as the agent reported it."}
        "Usage": {"$ref": "#/components/schemas/UsageState", "description": "The tokens and cost of this attempt alone."}
        "Transcript": {"type": "string", "description": "The hash of the agent's output (`sha256-` and 64 hex digits), or empty. The output stays out of the log."}
        "Kind": {"type": "string", "description": "The agent's program, such as `claude`, or empty."}
        "Conflict": {"$ref": "#/components/schemas/ConflictSourceState", "description": "Why the attempt's submission could not be merged. Missing unless TASK_REOPENED has named a `cause`."}

    WaitState:
      description: "Says why an open or stuck task is waiting, if the reason is neither its dependencies nor a failure."
      type: "object"
      required: ["Outcome", "Reason", "UntilMerges", "UntilMs"]
      properties:
        "Outcome": {"type": "string", "description": "`blocked`, `unavailable` or `conflict` for an open task. A stuck one has `question`, `budget`, `stopped`, `declined` (its pull request has ended without its change being merged), `no_progress` or `reviews` (its pull request has had more than ten rounds of reviews)."}
        "Reason": {"type": "string", "description": "The reason as text. For `question`, it is the question that TASK_ANSWERED answers."}
        "UntilMerges": {"type": "integer", "description": "A blocked task is tried again once the board has this many finished tasks in all. No guard enforces that."}
        "UntilMs": {"type": "integer", "description": "When an unavailable agent expects to work again, in ms since 1970, or 0 if it did not say."}

    CheckState:
      description: "Records one run of the setup command and the check on a git tree, as CHECK_FINISHED has reported it."
      type: "object"
      required: ["Number", "Purpose", "Tree", "Rules", "Outcome", "Tasks", "EndedMs", "DurationMs", "Output", "Machine", "Flaky"]
      properties:
        "Number": {"type": "integer", "description": "The check's number in the project, from 1. Send that of a passed check as `check` in TASK_MERGED."}
        "Purpose": {"type": "string", "description": "`batch` (the target branch with submissions), `target` (that branch alone), `commits` (with commits that are not submissions) or `diagnosis` (a failing submission on an older commit of the target)."}
        "Tree": {"type": "string", "description": "The full hash of the git tree that was checked, not of a commit."}
        "Rules": {"type": "string", "description": "The first 16 hex digits of `H(\"check\", [setup, command])` (docs/reference/hashes.md). The text of the commands is in the log entry."}
        "Outcome": {"type": "string", "description": "`passed`, `failed` or `setup_failed`."}
        "Tasks": {"type": "integer", "description": "The number of submissions that were checked together."}
        "EndedMs": {"type": "integer", "description": "When the result was recorded, in ms since 1970."}
        "DurationMs": {"type": "integer", "description": "How long the run took, in milliseconds."}
        "Output": {"type": "string", "description": "The hash of the output (`sha256-` and 64 hex digits), which stays on the machine that ran the check. If it is empty although the check passed, no check command was run."}
        "Machine": {"type": "string", "description": "An id of the machine that ran the check, or empty. A merger trusts only the failures on its own machine."}
        "Flaky": {"type": "boolean", "description": "True if it passed, and the previous check with the same tree, commands and machine had failed."}

    UsageTotalState:
      description: "Sums the usage of several attempts and reviews."
      type: "object"
      required: ["Usage", "Attempts", "DurationMs", "WithoutTokens", "WithoutCost"]
      properties:
        "Usage": {"$ref": "#/components/schemas/UsageState", "description": "The sums, including what running attempts have reported so far. A figure is null if none has reported it."}
        "Attempts": {"type": "integer", "description": "The number of attempts and reviews that have ended."}
        "DurationMs": {"type": "integer", "description": "The total duration of the attempts and reviews that have ended, in milliseconds."}
        "WithoutTokens": {"type": "integer", "description": "How many have ended without reporting their tokens, which makes the sum too low."}
        "WithoutCost": {"type": "integer", "description": "How many have ended without reporting their cost, which makes the sum too low."}

    LineCommentState:
      description: "Holds a reviewer's comment on one line of a submission, or on a whole file."
      type: "object"
      required: ["File", "Line", "Text", "Quote", "Removed"]
      properties:
        "File": {"type": "string", "description": "The path of the file in the repository."}
        "Line": {"type": "integer", "description": "The number of the line, from 1, or 0 for the whole file."}
        "Text": {"type": "string", "description": "The text of the comment."}
        "Quote": {"type": "string", "description": "The code that the comment refers to, or empty."}
        "Removed": {"type": "boolean", "description": "True if `Line` refers to the file before the change, and false if it refers to the submitted file."}

    PastVerdictState:
      description: "Records one verdict on one of a task's submissions."
      type: "object"
      required: ["Attempt", "Commit", "By", "Verdict", "GivenMs", "Reason", "Comments"]
      properties:
        "Attempt": {"type": "integer", "description": "The number of the attempt that made the submission."}
        "Commit": {"type": "string", "description": "The full hash of the submitted commit, or the submission's evidence if it had no commit."}
        "By": {"type": "string", "description": "The reviewer's principal. After TASK_CHANGES_REQUESTED, the name of a person or check at the forge."}
        "Verdict": {"type": "string", "description": "`approve` or `reject`."}
        "GivenMs": {"type": "integer", "description": "When the verdict was recorded, in ms since 1970."}
        "Reason": {"type": "string", "description": "The reviewer's reason. It may be empty for an approval."}
        "Comments": {"type": "array", "items": {"$ref": "#/components/schemas/LineCommentState"}, "description": "The comments on lines and files. Only a rejection has any."}
        "Base": {"type": "string", "description": "The task's `Base` at the time of TASK_JUDGED, if it had one. Since statechart 6."}
        "Change": {"type": "string", "description": "The task's `Change` at the time of TASK_JUDGED, if it had one. Since statechart 6."}
        "Cycle": {"type": "integer", "description": "The cycle of a council on the board, if a plan was locked at the time of TASK_JUDGED. Since statechart 7."}

    TaskMessageState:
      description: "Holds a person's message to the agents that work on a task."
      type: "object"
      required: ["Number", "Text", "By", "SentMs"]
      properties:
        "Number": {"type": "integer", "description": "The message's number in its task, from 1. An agent sends the highest that it has received as `messages`."}
        "Text": {"type": "string", "description": "The text of the message."}
        "By": {"type": "string", "description": "The sender's principal, or their name at the forge if the message came with TASK_STEERED."}
        "SentMs": {"type": "integer", "description": "When the message was recorded, in ms since 1970."}

    ChoiceState:
      description: "Describes one of the answers that an agent offers a person to choose from."
      type: "object"
      required: ["Id", "Label", "Allows"]
      properties:
        "Id": {"type": "string", "description": "The choice's id. To choose it, send this as `answer` in TASK_REQUEST_ANSWERED."}
        "Label": {"type": "string", "description": "The text to show to the person."}
        "Allows": {"type": "boolean", "description": "True if choosing it grants the agent a permission."}

    AgentInputRequestState:
      description: "Holds a question or a request for permission for whose answer a running agent waits."
      type: "object"
      required: ["Number", "Kind", "Text", "Detail", "Choices", "AskedMs", "Answer", "Withdrawn"]
      properties:
        "Number": {"type": "integer", "description": "The request's number in its attempt, from 1. Send it as `number` in TASK_REQUEST_ANSWERED."}
        "Kind": {"type": "string", "description": "`permission` or `question`."}
        "Text": {"type": "string", "description": "What the agent asks."}
        "Detail": {"type": "string", "description": "The command or change that the request concerns, or empty."}
        "Choices": {"type": "array", "items": {"$ref": "#/components/schemas/ChoiceState"}, "description": "The answers that the agent offers. If there are none, any text is an answer."}
        "AskedMs": {"type": "integer", "description": "The time of TASK_REQUEST_MADE, in ms since 1970."}
        "Answer": {"type": ["string", "null"], "description": "The id of a choice, or any text if there are no choices. Null until a person has answered."}
        "Withdrawn": {"type": "boolean", "description": "True if the agent has withdrawn the request with TASK_RENEWED. It then takes no answer."}

    PlanOriginState:
      description: "Names the plan file that a task comes from."
      type: "object"
      required: ["File", "Digest", "Phase", "Withdrawn"]
      properties:
        "File": {"type": "string", "description": "The path of the plan file."}
        "Digest": {"type": "string", "description": "An opaque hash of the task's text in the file when task and file were last synchronised, or empty."}
        "Phase": {"type": "string", "description": "The name of the task's phase in that file, or empty. It is not a phase of the statechart."}
        "Withdrawn": {"type": "boolean", "description": "True if the file no longer lists the task. If such a task is dropped, that happened because of the file, and not by a person's decision."}

    ProposedTaskState:
      description: "Describes a task that an agent proposes for a goal."
      type: "object"
      required: ["Id", "Title", "Text", "After", "Priority", "Labels", "Files"]
      properties:
        "Id": {"type": "string", "description": "The id that the task will have on the board."}
        "Title": {"type": "string", "description": "The title of the task."}
        "Text": {"type": "string", "description": "The instructions for the agent, or empty."}
        "After": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that it depends on, in the same plan or on the board."}
        "Priority": {"type": "integer", "description": "From 0, the most urgent, to 4. The normal priority is 2."}
        "Labels": {"type": "array", "items": {"type": "string"}, "description": "The labels that an agent's pool needs for the task. `role:NAME` assigns it to a council role."}
        "Files": {"type": "array", "items": {"type": "string"}, "description": "The paths that the task will probably touch."}
        "Acceptance": {"type": "string", "description": "The acceptance command that the planner suggests, if any. It becomes the task's `ProposedAcceptance`."}

    CriterionState:
      description: "Describes one thing that can be observed once the brief is met."
      type: "object"
      required: ["Id", "Text", "Quote", "Tasks"]
      properties:
        "Id": {"type": "string", "description": "The criterion's id within its brief, in the form of a task id. The results of BRIEF_VERIFIED name it."}
        "Text": {"type": "string", "description": "What can be observed."}
        "Quote": {"type": "string", "description": "The passage of the brief that the criterion comes from."}
        "Tasks": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that were planned for it. A task that a person has taken out of the plan is listed, but is not on the board."}

    ProposedCriteriaState:
      description: "Holds what the plan for a brief proposes besides new tasks."
      type: "object"
      required: ["Attempt", "Criteria", "Drop"]
      properties:
        "Attempt": {"type": "integer", "description": "The number of the planner's attempt that has proposed this."}
        "Criteria": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionState"}, "description": "All criteria of the brief, including unchanged ones."}
        "Drop": {"type": "array", "items": {"type": "string"}, "description": "The ids of earlier tasks that are dropped when the plan is accepted, unless they have begun."}

    CriterionResultState:
      description: "Holds a verifier's verdict on one criterion."
      type: "object"
      required: ["Id", "Verdict", "Evidence"]
      properties:
        "Id": {"type": "string", "description": "The id of the criterion."}
        "Verdict": {"type": "string", "description": "`met`, `unmet` or `cannot_tell`. Only `unmet` asks for another plan."}
        "Evidence": {"type": "string", "description": "What the verifier has run or read, as free text."}
        "Basis": {"type": "string", "description": "Holds a `VerdictBasis`. It is absent if the verifier has left no transcript of its tool calls."}
        "Source": {"type": "string", "description": "Names the command or file in the transcript on which the verdict rests."}

    VerificationState:
      description: "Holds an agent's judgement of a commit against one revision of a brief."
      type: "object"
      required: ["Commit", "Revision", "Agent", "Results", "Missed"]
      properties:
        "Commit": {"type": "string", "description": "The full hash of the commit that was verified."}
        "Revision": {"type": "integer", "description": "The revision of the brief against which it was verified."}
        "Agent": {"type": "string", "description": "The name that the verifying agent gave itself."}
        "Results": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionResultState"}, "description": "One result for each criterion. It is removed when an accepted plan rewords or removes the criterion."}
        "Missed": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionState"}, "description": "The further criteria that the verifier proposes, until the next plan is accepted."}
        "Notes": {"type": "array", "items": {"type": "string"}, "description": "Holds what the verifier has told the user at the end of each of its runs."}
        "Denied": {"type": "array", "items": {"type": "string"}, "description": "Lists the commands and other tool calls that the verifier was not allowed."}

    BriefState:
      description: "Marks a goal as a council's design brief. The goal's title and text are its newest revision."
      type: "object"
      required: ["File", "IsChecklist", "Revision", "AcceptedRevision", "AcceptedText", "Criteria", "Proposed", "VerificationTask", "Verification", "FailedVerifications"]
      properties:
        "File": {"type": ["string", "null"], "description": "The path of the file that the brief was read from, or null."}
        "IsChecklist": {"type": "boolean", "description": "True if the brief lists its own tasks. It is then only read, and neither planned nor verified."}
        "Revision": {"type": "integer", "description": "The newest revision, from 1, which BRIEF_REVISED increases. Send it as `revision` in BRIEF_PLANNED and BRIEF_VERIFIED."}
        "AcceptedRevision": {"type": "integer", "description": "The revision whose plan was accepted last, or 0 before the first plan."}
        "AcceptedText": {"type": ["string", "null"], "description": "The title, a line feed and the text of the accepted revision, while there is a newer one. Otherwise null."}
        "Criteria": {"type": "array", "items": {"$ref": "#/components/schemas/CriterionState"}, "description": "The criteria of the accepted plan. BRIEF_VERIFIED needs one result for each."}
        "Proposed": {"anyOf": [{"$ref": "#/components/schemas/ProposedCriteriaState"}, {"type": "null"}], "description": "What the latest BRIEF_PLANNED has proposed. Null before that, and once a plan is accepted."}
        "VerificationTask": {"type": ["string", "null"], "description": "The id of the task that verifies the brief. Null until an accepted plan has named criteria."}
        "Verification": {"anyOf": [{"$ref": "#/components/schemas/VerificationState"}, {"type": "null"}], "description": "The latest verification of the accepted revision, from BRIEF_VERIFIED, or null."}
        "FailedVerifications": {"type": "integer", "description": "How many verifications of the accepted revision have asked for another plan."}

    GoalState:
      description: "Marks a task as a goal, whose result is a plan of further tasks."
      type: "object"
      required: ["AutoAccept", "Proposal", "Added"]
      properties:
        "AutoAccept": {"type": "boolean", "description": "True if a proposed plan needs no approval, unless its submission has holds."}
        "Proposal": {"type": "array", "items": {"$ref": "#/components/schemas/ProposedTaskState"}, "description": "The tasks that TASK_DONE or BRIEF_PLANNED has proposed last. Empty once the plan is accepted."}
        "Added": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that the accepted plan has added. A brief also lists those that remain of earlier plans."}
        "Brief": {"$ref": "#/components/schemas/BriefState", "description": "Present if the goal is a council's design brief, from BRIEF_ADDED. Since statechart 8."}
        "Verifies": {"type": "boolean", "description": "True if the task verifies the brief that it is `PartOf`, and otherwise missing. Such a task has no commit, and stays outside the council's cycles."}

    DependencyState:
      description: "Names an unmerged task on which a pull request builds."
      type: "object"
      required: ["Task", "Commit"]
      properties:
        "Task": {"type": "string", "description": "The id of the task."}
        "Commit": {"type": ["string", "null"], "description": "The full hash of that task's submission if the pull request includes it, and otherwise null."}

    PullContentState:
      description: "Identifies the commits of a pull request."
      type: "object"
      required: ["Base", "Head", "Dependencies"]
      properties:
        "Base": {"type": "string", "description": "A full commit hash. The task's own change is the difference between it and `Head`."}
        "Head": {"type": "string", "description": "The full hash of the newest commit that SWOOSH has pushed to the pull request."}
        "Dependencies": {"type": "array", "items": {"$ref": "#/components/schemas/DependencyState"}, "description": "The unmerged tasks on which the pull request builds."}

    PullRequestState:
      description: "Records a task's latest pull request. Its optional fields exist since statechart 6."
      type: "object"
      required: ["Number", "Url", "Commit", "State"]
      properties:
        "Number": {"type": "integer", "description": "The forge's number for it. Send it as `pull_request` in TASK_MERGED, and as `number` in TASK_DECLINED, TASK_MERGED_AT_FORGE and TASK_MERGE_MISSED."}
        "Url": {"type": "string", "description": "The https or http address of the pull request."}
        "Commit": {"type": "string", "description": "The full hash of the submitted commit that was last delivered to the pull request."}
        "State": {"type": "string", "description": "`open`, `merged` or `closed`, which means closed without a merge."}
        "Content": {"$ref": "#/components/schemas/PullContentState", "description": "The commits that were made for the pull request. If missing, it contains the submitted commit itself."}
        "Stackable": {"type": "boolean", "description": "True if dependent tasks may begin on top of the pull request while it is open, and otherwise missing."}
        "Altered": {"type": "boolean", "description": "True if people changed the work before they merged it, and otherwise missing."}

    HandledEventsState:
      description: "Records which comments, reviews and other events at the forge have been handled for a task."
      type: "object"
      required: ["Latest", "BeforeMs"]
      properties:
        "Latest": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "Maps the id of each of the latest 200 events to its time by the forge's clock, in ms since 1970."}
        "BeforeMs": {"type": "integer", "description": "Every event before this time, in ms since 1970, counts as handled. 0 until one is dropped from `Latest`."}

    IssueDetailsState:
      description: "Records details of a task's issue. They are only informational."
      type: "object"
      required: ["AddedMs", "Labels", "Priority"]
      properties:
        "AddedMs": {"type": "integer", "description": "When the issue was added to the board, in ms since 1970."}
        "Labels": {"type": "array", "items": {"type": "string"}, "description": "The issue's labels as they were sent. The task's own `Labels` decide which agents may take it."}
        "Priority": {"type": ["string", "null"], "description": "The issue's priority as it was sent, or null. It is a word, unlike the task's own `Priority`."}

    IssueVersionState:
      description: "Records a task's issue as it was last ingested. A removed task keeps only `Key` and `Repository`."
      type: "object"
      required: ["Key", "Repository", "Title", "Text", "Labels", "Priority", "Closed", "UpdatedMs", "ReceivedMs", "Revision"]
      properties:
        "Key": {"type": "string", "description": "A hash of what tells the issue from others: its number, or else its address, or else its whole content."}
        "Repository": {"type": "string", "description": "A hash of the name of the issue's repository, if the project has no repository. Otherwise it is empty."}
        "Title": {"type": "string", "description": "A hash of the issue's title."}
        "Text": {"type": "string", "description": "A hash of the issue's text."}
        "Labels": {"type": "string", "description": "A hash of the issue's labels."}
        "Priority": {"type": "string", "description": "A hash of the issue's priority."}
        "Closed": {"type": "boolean", "description": "Whether the issue is closed."}
        "UpdatedMs": {"type": "integer", "description": "The issue's `updated_at`, in ms since 1970, or 0 if none was sent."}
        "ReceivedMs": {"type": "integer", "description": "When this version reached the cluster, in ms since 1970. It orders versions with the same `updated_at`."}
        "Revision": {"type": "integer", "description": "Counts the earlier versions."}

    FindingState:
      description: "Describes a finding that a submission's reviewer should know about."
      type: "object"
      required: ["Kind", "Subjects", "More"]
      properties:
        "Kind": {"type": "string", "description": "A kind from docs/reference/findings.md, such as `tests_lost`. Other words may occur."}
        "Subjects": {"type": "array", "items": {"type": "string"}, "description": "The first few tests, files or commands that the finding concerns."}
        "More": {"type": "integer", "description": "The number of further subjects, which are not listed."}

    EvidenceRunState:
      description: "Records one result of testing a submission. docs/reference/findings.md#test-runs explains the words."
      type: "object"
      required: ["Kind", "Outcome", "TestsPassed", "Starts", "DurationMs"]
      properties:
        "Kind": {"type": "string", "description": "`base`, `submission`, `old_tests`, `new_tests`, `old_settings`, `old_other_files`, `invalid_sources`, `invalid_tests`, `acceptance_before` or `acceptance_after`. Other words may occur."}
        "Outcome": {"type": "string", "description": "`passed`, `failed`, `build_failed`, `flaky`, `timed_out`, `unknown`, `cannot_start`, `not_needed`, `too_slow` or `not_run`. Other words may occur."}
        "TestsPassed": {"type": ["integer", "null"], "description": "How many tests passed. Null if the test runner reported no individual tests."}
        "Starts": {"type": "integer", "description": "How often the command ran for this submission. 0 if the result was already known."}
        "DurationMs": {"type": "integer", "description": "How long those runs took, in milliseconds. 0 if the result was already known."}

    TakenWorkState:
      description: "Records that the user has copied merged work into their own branch, for example as a squash commit."
      type: "object"
      required: ["Merge", "Commit", "Branch"]
      properties:
        "Merge": {"type": "string", "description": "The full hash of the original merge commit."}
        "Commit": {"type": "string", "description": "The full hash of the user's commit that has the copy."}
        "Branch": {"type": "string", "description": "The name of the user's branch, which was `Tasks.Rules.Base` at the time."}

    UnpushedState:
      description: "Describes a submission that has not been pushed to the project's shared remote."
      type: "object"
      required: ["Machine", "Cause", "Reason", "SinceMs", "Allowed"]
      properties:
        "Machine": {"type": "string", "description": "The name of the worker's machine, which alone has the commit."}
        "Cause": {"type": "string", "description": "`withheld` (it seems to contain a secret, or changes a CI file) or `refused` (by the remote)."}
        "Reason": {"type": "string", "description": "The scan's findings, or the remote's error message."}
        "SinceMs": {"type": "integer", "description": "When the wait began, in ms since 1970. It begins anew when the push is allowed, or the cause changes."}
        "Allowed": {"type": "boolean", "description": "True if an operator has allowed the push with TASK_PUSH_ALLOWED. That does not approve the work."}
        "AllowedBy": {"type": "string", "description": "That operator's principal, since statechart 10. The permission counts only while they are an operator."}

    RemarkReplyState:
      description: "Holds an agent's reply to a comment or a review at its task's pull request."
      type: "object"
      required: ["To", "Text"]
      properties:
        "To": {"type": "string", "description": "The id of the comment or review, as in `Handled`. Empty for what the agent says about its update as a whole."}
        "Text": {"type": "string", "description": "The reply. Empty if the agent has got the remark, and has not replied."}

    ReturnedSubmissionState:
      description: "Keeps the details of an accepted submission that a new claim would remove, so that it can be submitted again."
      type: "object"
      required: ["Commit", "Owner", "Agent", "Holds", "Remarks"]
      properties:
        "Commit": {"type": "string", "description": "The full hash of the submitted commit."}
        "Owner": {"type": "string", "description": "The principal that has submitted it."}
        "Agent": {"type": "string", "description": "The name that the owner gave itself."}
        "Holds": {"type": "array", "items": {"type": "string"}, "description": "The task's `Holds` at that time."}
        "Remarks": {"type": "array", "items": {"type": "string"}, "description": "The task's `Remarks` at that time."}

    BoardTaskState:
      description: "Holds one task on the board of a project."
      type: "object"
      required: ["Title", "Number", "Text", "After", "Source", "Outside", "State", "SinceMs", "Owner", "Agent", "ExpiresMs", "Note", "Branch", "Commit", "Evidence", "Verdicts", "Merged", "Delay", "Claims", "Failures", "Reasons"]
      properties:
        "Title": {"type": "string", "description": "The title of the task, or `(removed)` after the retention period."}
        "Number": {"type": "integer", "description": "The task's number, from 1, in the order in which tasks were added. Inputs name a task by its id instead."}
        "Text": {"type": "string", "description": "The instructions for the agent, or empty."}
        "After": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that must be finished, or in stackable pull requests, before this one can be claimed. A dropped task counts as finished."}
        "Source": {"type": "string", "description": "Where the task comes from, such as the URL of an issue or `revert:TASK:COMMIT`, or empty. A removed task has a hash of 16 hex digits in place of an address."}
        "Outside": {"type": "boolean", "description": "True if a stranger may have written the task's text."}
        "State": {"type": "string", "description": "`OPEN`, `CLAIMED`, `DONE` (submitted, not yet accepted), `ACCEPTED` (awaits its merge), `MERGED`, `STUCK` (waits for a person) or `DROPPED`. A task is finished if it is merged, dropped, or accepted without a commit."}
        "SinceMs": {"type": "integer", "description": "When the task entered its state, in ms since 1970."}
        "Owner": {"type": "string", "description": "The principal that has claimed the task, or `whoosh:<id>` for an agent without a key. It stays after the submission, and is empty while the task is open or stuck."}
        "Agent": {"type": "string", "description": "The name that the owner gave itself in TASK_CLAIMED. Empty without an owner."}
        "ExpiresMs": {"type": "integer", "description": "When the claim expires unless TASK_RENEWED extends it, in ms since 1970. 0 unless the task is CLAIMED."}
        "Note": {"type": "string", "description": "The agent's latest note on its progress, the summary of its submission, or why the task was dropped."}
        "Branch": {"type": "string", "description": "The name of the branch that has the latest submission, or empty."}
        "Commit": {"type": "string", "description": "The full hash of the latest submitted commit, or empty. Send it as `commit` in TASK_JUDGED, TASK_MERGED and the other transitions about the submission."}
        "Evidence": {"type": "string", "description": "The address of a result outside the repository, a name for a plan such as `plan:1`, or empty. If `Commit` is empty, send this as `commit` in TASK_JUDGED and CYCLE_WORK_ACCEPTED."}
        "Verdicts": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/VerdictState"}, "description": "The verdicts of TASK_JUDGED on the latest submission, by the reviewer's principal."}
        "Merged": {"type": "string", "description": "The full hash of the commit that has merged the work, or empty. After a rebuild it is the new merge. It remains when the task is reopened, unless the target branch has lost the work, so check `State`."}
        "Delay": {"type": "string", "description": "Why accepted work is not merged yet, from TASK_DELAYED. Empty if nothing delays it."}
        "Claims": {"type": "integer", "description": "How often the task was claimed, which is the number of its latest attempt. Send it as `attempt.number` in reports, and as `attempt` in TASK_REQUEST_ANSWERED."}
        "Failures": {"type": "integer", "description": "The failed attempts since a person last opened the task. At `Tasks.Rules.Tries`, it becomes STUCK."}
        "Reasons": {"type": "array", "items": {"type": "string"}, "description": "The latest 16 distinct reasons why the task was opened again or sent back, newest last."}
        "Attempts": {"type": "array", "items": {"$ref": "#/components/schemas/AttemptState"}, "description": "The latest 16 attempts and reviews that have ended, newest last."}
        "Authors": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "Maps each principal that may have written part of the work to the number of its first claim, or to 0 in a removed task. Authors may not judge the task, unless they are operators."}
        "Wait": {"$ref": "#/components/schemas/WaitState", "description": "Why the task waits, apart from its dependencies and its retry limit. The next claim removes it."}
        "Answers": {"type": "array", "items": {"$ref": "#/components/schemas/AnsweredQuestionState"}, "description": "The latest 16 questions on which the task was stuck, with their answers, newest last."}
        "Holds": {"type": "array", "items": {"type": "string"}, "description": "The reasons why only an operator may approve the submission, as text. The next claim removes them."}
        "Remarks": {"type": "array", "items": {"type": "string"}, "description": "What the submission's reviewer should look at. The next claim removes them."}
        "Signature": {"type": "string", "description": "The agent's signature on its submission, as 128 hex digits, which nodes do not verify (docs/reference/receipt-format.md#the-receipt-of-a-merge)."}
        "Checks": {"type": "array", "items": {"$ref": "#/components/schemas/CheckState"}, "description": "The latest 3 checks that included the submission, newest last. A merged task keeps only the passed check that TASK_MERGED has named, and has none if it named none."}
        "CheckFailure": {"type": "string", "description": "The end of the output when the submission last failed a check alone. The merge removes it."}
        "Conflicts": {"type": "array", "items": {"type": "string"}, "description": "The paths of up to 16 files in which the work conflicted last, until it is merged."}
        "FailsWith": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks together with which it has failed the check, although each passed alone."}
        "Used": {"$ref": "#/components/schemas/UsageTotalState", "description": "The usage of all the task's attempts and reviews, including `SoFar`."}
        "SoFar": {"$ref": "#/components/schemas/UsageState", "description": "The usage that the running attempt has reported with TASK_RENEWED."}
        "BudgetStart": {"$ref": "#/components/schemas/UsageState", "description": "The value of `Used.Usage` when an operator gave the task a new budget with TASK_REOPENED. The budget counts from there, or from zero if this is missing."}
        "PastVerdicts": {"type": "array", "items": {"$ref": "#/components/schemas/PastVerdictState"}, "description": "The latest 6 verdicts on all the task's submissions, newest last."}
        "Messages": {"type": "array", "items": {"$ref": "#/components/schemas/TaskMessageState"}, "description": "The latest 16 messages from people, newest last."}
        "MessagesRead": {"type": "integer", "description": "The number of the last message that an agent has received. Missing means 0."}
        "Request": {"$ref": "#/components/schemas/AgentInputRequestState", "description": "The latest request of the running attempt, from TASK_REQUEST_MADE. It is removed when the attempt ends."}
        "Priority": {"type": "integer", "description": "How soon the task should begin, from 0, the most urgent, to 4. Missing means 2."}
        "Order": {"type": "integer", "description": "Decides which task begins first, lowest first, if priorities and dependencies leave a tie. Missing means `Number` times 1048576."}
        "Labels": {"type": "array", "items": {"type": "string"}, "description": "The labels that an agent's pool needs for the task. Nodes enforce only `role:NAME`, which assigns the task to that role of a council on the board."}
        "Files": {"type": "array", "items": {"type": "string"}, "description": "The paths that the task will probably touch."}
        "Origin": {"$ref": "#/components/schemas/PlanOriginState", "description": "The plan file that the task comes from."}
        "PartOf": {"type": "string", "description": "The id of the goal whose plan has added the task, or of the brief whose item or follow-up it is."}
        "AddedBy": {"type": "string", "description": "The principal of the agent that has added the task with TASKS_ADDED. Missing if no agent did."}
        "Goal": {"$ref": "#/components/schemas/GoalState", "description": "Present if the task's result is a plan of further tasks, or the verification of a brief."}
        "PullRequest": {"$ref": "#/components/schemas/PullRequestState", "description": "The task's latest pull request, from TASK_DELIVERED."}
        "Handled": {"$ref": "#/components/schemas/HandledEventsState", "description": "The events of its pull request and its issue that were acted on. Naming one in `events` again is refused."}
        "Issue": {"$ref": "#/components/schemas/IssueDetailsState", "description": "The details of the issue that the task comes from."}
        "Ingested": {"$ref": "#/components/schemas/IssueVersionState", "description": "The task's issue as `POST /api/v1/tasks/ingest` has last received it."}
        "FreeRetries": {"type": "integer", "description": "Counts retries that were no failed attempts, such as after a conflict; missing means 0. At 30, the task becomes STUCK and the count starts again."}
        "DelayCause": {"type": "string", "description": "The reason code of `Delay`, such as `target_broken`; any word may occur. Ignore it if `Delay` is empty."}
        "Findings": {"type": "array", "items": {"$ref": "#/components/schemas/FindingState"}, "description": "What the worker has noticed about the submission, from TASK_DONE. No guard reads them."}
        "Runs": {"type": "array", "items": {"$ref": "#/components/schemas/EvidenceRunState"}, "description": "How the worker has tested the submission, from TASK_DONE. No guard reads them."}
        "Acceptance": {"type": "string", "description": "An operator's shell command that must fail before the work and pass after it."}
        "ProposedAcceptance": {"type": "string", "description": "An acceptance command that only a planner has named. It is not run."}
        "EarlierSummary": {"type": "string", "description": "The `Note` of a submission that was sent back, until the next submission."}
        "Base": {"type": "string", "description": "A full commit hash, from TASK_DONE. The submission's change is the difference between it and `Commit`."}
        "Change": {"type": "string", "description": "The id of the submission's change: 64 hex digits without a prefix (docs/reference/receipt-format.md#the-receipt-of-a-change)."}
        "CarriedFrom": {"type": "string", "description": "The full hash of the first merge commit, if a rebuild of the target branch has changed `Merged`."}
        "Taken": {"type": "array", "items": {"$ref": "#/components/schemas/TakenWorkState"}, "description": "The user's commits that have copies of the merged work, from WORK_LOCATED."}
        "Unpushed": {"$ref": "#/components/schemas/UnpushedState", "description": "Present if the submission has not reached the shared remote, until TASK_PUSHED. It matters only while the task is DONE or ACCEPTED."}
        "Removed": {"type": "boolean", "description": "True once TASKS_REMOVED has removed the task's texts after the retention period. It keeps its ids, outcome and commits, is finished, and cannot be reopened."}
        "SubmittedAs": {"type": "string", "description": "The role of the member who made the submission, in a council on the board."}
        "AcceptedCommit": {"type": "string", "description": "The commit that was accepted until TASK_HELD. Git may have merged it already, so TASK_MERGED still takes it."}
        "Unapproved": {"type": "array", "items": {"type": "string"}, "description": "Why the work in `Merged` still needed an approval when its merge was recorded. Missing if it needed none."}
        "Subject": {"type": "string", "description": "The agent's subject for the whole change, from TASK_DONE. It becomes the title of the pull request."}
        "Replies": {"type": "array", "items": {"$ref": "#/components/schemas/RemarkReplyState"}, "description": "The agent's replies to remarks at the pull request, from the latest TASK_DONE."}
        "ReviewRounds": {"type": "integer", "description": "Counts the reviews of people that TASK_CHANGES_REQUESTED has reported; missing means 0. After 10, a further review makes the task STUCK, and the count starts again."}
        "Returned": {"$ref": "#/components/schemas/ReturnedSubmissionState", "description": "The accepted submission that TASK_CHANGES_REQUESTED has sent back, until the next TASK_DONE."}
        "Resubmitted": {"type": "boolean", "description": "True if the latest TASK_DONE has named the commit in `Returned` again, and otherwise missing. That commit has kept its verdicts and checks."}
        "RejectedResults": {"type": "array", "items": {"type": "string"}, "description": "Hashes of the latest 16 rejected results that callers of WHOOSH's routes have sent."}
        "ResultReport": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the whole of `Note` and all artifacts, if the submission came with one."}
        "ReasonReport": {"$ref": "#/components/schemas/ReportReferenceState", "description": "The report with the whole of the last of `Reasons`, if that came with one."}

    RunningCheckState:
      description: "Describes the check that a merger has started most recently. The record is removed when any check ends."
      type: "object"
      required: ["Purpose", "Tasks", "SinceMs", "UntilMs"]
      properties:
        "Purpose": {"type": "string", "description": "`batch`, `target`, `commits` or `diagnosis`, as for a finished check."}
        "Tasks": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks whose submissions are being checked."}
        "SinceMs": {"type": "integer", "description": "The time of CHECK_STARTED, in ms since 1970."}
        "UntilMs": {"type": "integer", "description": "When the check times out, in ms since 1970. If the merger has died, the check counts as over from then on."}

    MergeWarningState:
      description: "Holds a merger's warning for people. A board has at most one for each pair of code and task."
      type: "object"
      required: ["Code", "Text", "Advice", "Detail", "Task", "Commit", "SinceMs"]
      properties:
        "Code": {"type": "string", "description": "The reason code, such as `target_broken`; any word may occur. MERGE_WARNING_CLEARED names it as `code`."}
        "Text": {"type": "string", "description": "What has happened."}
        "Advice": {"type": "string", "description": "What a person should do, or empty."}
        "Detail": {"type": "string", "description": "The output of a check or another command, or empty."}
        "Task": {"type": "string", "description": "The id of the task that the warning is about. Empty if it is about the project."}
        "Commit": {"type": "string", "description": "A full commit hash that distinguishes separate occurrences of the same warning, or empty."}
        "SinceMs": {"type": "integer", "description": "When this occurrence was first recorded, in ms since 1970."}

    RebuildAnswerState:
      description: "Holds a person's choice of what a rebuild does with one commit of the target branch."
      type: "object"
      required: ["Commit", "Choice", "Task"]
      properties:
        "Commit": {"type": "string", "description": "The full hash of the task's merge commit, or of a commit that no merger has made."}
        "Choice": {"type": "string", "description": "`keep` (the work stays on the target), `taken` (the user's branch has what they want of it), `redo` (leave it out and reopen the task) or `drop` (leave it out and drop the task)."}
        "Task": {"type": "string", "description": "The id of the merged task. Empty for a commit that no merger has made."}

    FollowingState:
      description: "Records how the target branch follows the user's branch."
      type: "object"
      required: ["Branch", "Commit", "Version", "Requested", "Answers", "Replaced", "Removed"]
      properties:
        "Branch": {"type": "string", "description": "The name of the user's branch. Empty until BASE_FOLLOWED or TARGET_REBUILT sets it."}
        "Commit": {"type": "string", "description": "The full hash of a commit of the user's branch that contains everything that the target branch has received from there, or empty."}
        "Version": {"type": "integer", "description": "Counts BASE_FOLLOWED, WORK_LOCATED, TARGET_REBUILD_REQUESTED and TARGET_REBUILT. Each of them must send the current value as `version`."}
        "Requested": {"type": "boolean", "description": "True from a person's TARGET_REBUILD_REQUESTED until TARGET_REBUILT."}
        "Answers": {"type": "array", "items": {"$ref": "#/components/schemas/RebuildAnswerState"}, "description": "The person's choices for the requested rebuild, at most one for each commit."}
        "Replaced": {"type": "array", "items": {"type": "string"}, "description": "The full hashes of the latest 16 tips of the target branch that rebuilds have replaced."}
        "Removed": {"type": "array", "items": {"type": "string"}, "description": "The full hashes of the oldest commits below those tips that the user had removed from their branch."}

    RunnerProblemState:
      description: "Describes something that keeps a runner from working."
      type: "object"
      required: ["Code", "Text", "Command", "SinceMs"]
      properties:
        "Code": {"type": "string", "description": "The reason code, such as `forge` or `login`; any word may occur."}
        "Text": {"type": "string", "description": "What has happened, and what a person should do."}
        "Command": {"type": "string", "description": "A command that helps when it is typed on the runner, or empty."}
        "SinceMs": {"type": "integer", "description": "Since when the runner has reported this code, in ms since 1970."}

    RunnerState:
      description: "Describes a runner, as it has last reported with RUNNER_REPORTED."
      type: "object"
      required: ["Name", "UntilMs", "Ready", "Problems", "StartCommand", "ForgeUser"]
      properties:
        "Name": {"type": "string", "description": "The registered name of its key."}
        "UntilMs": {"type": "integer", "description": "When its lease ends, in ms since 1970. From then on, it counts as gone."}
        "Ready": {"type": "boolean", "description": "False while a problem keeps it from doing any work, so that another runner should take over."}
        "Problems": {"type": "array", "items": {"$ref": "#/components/schemas/RunnerProblemState"}, "description": "What keeps it from working."}
        "StartCommand": {"type": "string", "description": "The command that starts it again when it is typed on its machine, or empty."}
        "ForgeUser": {"type": ["string", "null"], "description": "The account of its token at the forge, whose comments accept no plan. Null if it has never been reported."}
        "FirstHeartbeatDueMs": {"type": "integer", "description": "If heartbeats renew the lease, when the first was due, in ms since 1970. LEASES_EXPIRED ends the lease before `UntilMs` if they stop. Otherwise missing, as before statechart 11."}

    RunnersState:
      description: "Lists the runners of a project. One of them is active, and the others stand by."
      type: "object"
      required: ["Machines", "Active"]
      properties:
        "Machines": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/RunnerState"}, "description": "The latest 16 runners by principal. One that is gone stays listed, so check `UntilMs`."}
        "Active": {"type": "string", "description": "The principal of the runner that serves the project while its lease lasts. Empty means none."}

    MergeQueueState:
      description: "Records the state of the target branch and its checks. The queue itself consists of the accepted tasks."
      type: "object"
      required: ["Branch", "Commit", "Checks", "Running", "Flaky", "TargetFailure", "Foreign", "Discarded", "Resetting", "Resets"]
      properties:
        "Branch": {"type": "string", "description": "The name of the target branch. Empty until a merger has recorded it."}
        "Commit": {"type": "string", "description": "The full hash of the commit at which the branch should point, or empty until a merger has recorded it. Send it as `previous` in TARGET_MOVED, TARGET_RESET and TARGET_REBUILT."}
        "Checks": {"type": "array", "items": {"$ref": "#/components/schemas/CheckState"}, "description": "The latest 48 checks, newest last."}
        "Running": {"anyOf": [{"$ref": "#/components/schemas/RunningCheckState"}, {"type": "null"}], "description": "The check of the latest CHECK_STARTED. Null once any check ends, or the commands change."}
        "Flaky": {"type": "integer", "description": "The number of all flaky checks so far."}
        "TargetFailure": {"type": "string", "description": "The end of the output if the target branch alone failed its last check, and otherwise empty. It is cleared when the branch moves or the commands change."}
        "Foreign": {"type": "array", "items": {"type": "string"}, "description": "The full hashes of the latest 16 commits on the branch that no merger has made."}
        "Discarded": {"type": "array", "items": {"type": "string"}, "description": "The full hashes of the latest 16 tips that a person has given up with TARGET_RESET."}
        "Resetting": {"type": "boolean", "description": "True after a reset or rebuild, until a merger confirms with TARGET_MOVED that it has moved the branch."}
        "Resets": {"type": "integer", "description": "The number of resets and rebuilds. Send it as `resets` in TARGET_MOVED and TARGET_REBUILT."}
        "Warnings": {"type": "array", "items": {"$ref": "#/components/schemas/MergeWarningState"}, "description": "Up to 24 warnings from MERGE_WARNING_RAISED, newest last. Missing if there are none. Since statechart 6."}
        "Following": {"$ref": "#/components/schemas/FollowingState", "description": "How the target follows the user's branch, since statechart 6. While it is missing, its version is 0."}
        "Runners": {"$ref": "#/components/schemas/RunnersState", "description": "The machines that serve the project. Missing until RUNNERS_ENABLED. Since statechart 10."}

    ProjectUsageState:
      description: "Holds the usage of a project's agents, in total and for each recent day (in UTC) on which they worked."
      type: "object"
      required: ["Total", "Days"]
      properties:
        "Total": {"$ref": "#/components/schemas/UsageTotalState", "description": "All usage of the project, including that of days which are no longer listed."}
        "Days": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/UsageTotalState"}, "description": "The usage on each of the latest 31 days that had any, by the date in UTC, such as `2026-01-31`."}

    PoolPauseState:
      description: "Says why the agents of a pool have paused by themselves, and for how long."
      type: "object"
      required: ["Reason", "UntilMs"]
      properties:
        "Reason": {"type": "string", "description": "The reason as text, such as the error of the agents' command."}
        "UntilMs": {"type": "integer", "description": "When the agents try again, in ms since 1970, unless AGENTS_RESUMED ends the pause. 0 if they wait for their machine or their budget instead."}

    AgentPoolState:
      description: "Describes a pool of agents of one kind and role, as it has announced itself with AGENTS_PRESENT."
      type: "object"
      required: ["Kind", "Role", "UntilMs", "Size", "Labels", "Available"]
      properties:
        "Kind": {"type": "string", "description": "The agents' program, such as `claude`."}
        "Role": {"type": "string", "description": "`work` or `review`."}
        "UntilMs": {"type": "integer", "description": "When the pool counts as gone unless it reports again, in ms since 1970."}
        "Size": {"type": "integer", "description": "The number of agents in the pool."}
        "Labels": {"type": "array", "items": {"type": "string"}, "description": "The pool's labels. Its agents take only tasks whose labels are all among these."}
        "Available": {"type": "boolean", "description": "False while the agents wait for a login or for a usage limit to end."}
        "FirstHeartbeatDueMs": {"type": "integer", "description": "If heartbeats renew the lease, when the first was due, in ms since 1970. LEASES_EXPIRED ends the lease before `UntilMs` if they stop. Otherwise missing, as before statechart 11."}
        "Pause": {"$ref": "#/components/schemas/PoolPauseState", "description": "Why the pool is not available, if it has said so. Since statechart 13."}

    TasksState:
      description: "Holds the board, whose tasks any agent of the project may take."
      type: "object"
      required: ["Phase", "Rules", "Entries"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Rules": {"$ref": "#/components/schemas/TaskRulesState", "description": "The board's branches, commands and limits."}
        "Entries": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/BoardTaskState"}, "description": "All tasks by id, including finished ones. An id has 1 to 64 of a-z, 0-9 and inner hyphens."}
        "Queue": {"$ref": "#/components/schemas/MergeQueueState", "description": "The target branch and its checks. Missing until something is recorded about them."}
        "Usage": {"$ref": "#/components/schemas/ProjectUsageState", "description": "The usage of all attempts and reviews. Missing until one has ended or reported its usage."}
        "FollowUps": {"type": "integer", "description": "How many tasks agents have added with TASKS_ADDED. Missing means 0."}
        "Pools": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/AgentPoolState"}, "description": "The pools that have sent AGENTS_PRESENT, by the principal that signs for them, or missing if there are none. An expired pool may still be listed, so check `UntilMs`."}

    RetentionPolicyState:
      description: "Says how long records, idempotency keys and finished tasks stay on the nodes."
      type: "object"
      required: ["PeriodMs", "Archive"]
      properties:
        "PeriodMs": {"type": "integer", "description": "The retention period in milliseconds. 0 means forever."}
        "Archive": {"type": "boolean", "description": "True if nothing is removed before it is in the archive."}

    RemovedRecordsState:
      description: "Says that a project's oldest records have been removed."
      type: "object"
      required: ["Seq", "Index", "StampMs", "HLC", "RecordHash", "Decision", "StateHash", "LedgerDigest"]
      properties:
        "Seq": {"type": "integer", "description": "The sequence number of the last removed record in the project. All earlier records are removed too."}
        "Index": {"type": "integer", "description": "An upper bound for the log indexes of the removed records."}
        "StampMs": {"type": "integer", "description": "An upper bound for the times of the removed records, in ms since 1970."}
        "HLC": {"type": "string", "description": "An upper bound for the HLCs of the removed records, such as `2026-01-05T12:00:00.000+00:00#0`."}
        "RecordHash": {"type": "string", "description": "The hash of the last removed record."}
        "Decision": {"type": "string", "description": "The hash of the last removed Decision Record."}
        "StateHash": {"type": "string", "description": "The project's state hash after the last removed record."}
        "LedgerDigest": {"type": "string", "description": "The digest of the project's idempotency keys after the last removed record."}

    ErasureState:
      description: "Records who erased the project, and when."
      type: "object"
      required: ["By", "AtMs", "Index"]
      properties:
        "By": {"type": "string", "description": "The principal of the admin who signed PROJECT_ERASED."}
        "AtMs": {"type": "integer", "description": "The time of the erasure, in ms since 1970."}
        "Index": {"type": "integer", "description": "The log index of the erasure."}

    RetentionState:
      description: "Records a project's retention policy, and which of its data has been removed from the nodes."
      type: "object"
      required: ["Phase"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN", "ERASED"]}
        "Policy": {"$ref": "#/components/schemas/RetentionPolicyState", "description": "The project's own policy, from RETENTION_SET. If it is missing, `Settings.Retention` of `@cluster` applies."}
        "Removed": {"$ref": "#/components/schemas/RemovedRecordsState", "description": "How far RECORDS_REMOVED or PROJECT_ERASED has removed the records. Missing if none were removed."}
        "Erasure": {"$ref": "#/components/schemas/ErasureState", "description": "The latest PROJECT_ERASED. Missing if the project was not erased."}

    FinishedTaskState:
      description: "Holds a council's task that was done when its plan ended."
      type: "object"
      required: ["Task", "Cycle", "PlanHash", "Delivered", "SinceMs"]
      properties:
        "Task": {"$ref": "#/components/schemas/TaskState", "description": "The task as it was in `Execution.Tasks`."}
        "Cycle": {"type": "integer", "description": "The number of the plan's cycle, from 1."}
        "PlanHash": {"type": "string", "description": "The `PlanHash` of that plan."}
        "Delivered": {"type": "boolean", "description": "True if the plan ended with EXECUTION_NEXT_WINDOW, and false if an operator dropped it."}
        "SinceMs": {"type": "integer", "description": "When the plan ended, in ms since 1970. The retention period counts from then."}

    CycleResultState:
      description: "Records the result of one cycle of a council that works on the task board."
      type: "object"
      required: ["Cycle", "PlanHash", "Outcome", "BeganMs", "EndedMs", "Planned", "Delivered", "Pending"]
      properties:
        "Cycle": {"type": "integer", "description": "The number of the cycle, from 1."}
        "PlanHash": {"type": "string", "description": "The `PlanHash` of the cycle's plan."}
        "Outcome": {"type": "string", "description": "`completed` (CYCLE_ENDED), `interrupted` (CYCLE_INTERRUPTED) or `dropped` (EXECUTION_PLAN_CHANGED)."}
        "BeganMs": {"type": "integer", "description": "When the plan was locked, in ms since 1970."}
        "EndedMs": {"type": "integer", "description": "When the cycle ended, in ms since 1970."}
        "Planned": {"type": "integer", "description": "The number of tasks in the plan."}
        "Delivered": {"type": "array", "items": {"$ref": "#/components/schemas/DeliveredWorkState"}, "description": "The work that the cycle has submitted."}
        "Pending": {"type": "array", "items": {"type": "string"}, "description": "The ids of the tasks that were accepted, but that a later cycle will submit."}

    CouncilResultsState:
      description: "Holds the finished tasks of a council's earlier plans, from statechart 7 on."
      type: "object"
      required: ["Phase", "Entries", "Cycles", "Removed"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Entries": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/FinishedTaskState"}, "description": "The tasks by id. A task keeps its id until a later plan uses that id again, and is then called `ID@CYCLE`."}
        "Cycles": {"type": "integer", "description": "The number of the last cycle that has ended, or 0. The `cycle` of CYCLE_PLAN_LOCKED is one more than this, or than the length of `Execution.History` if that is greater."}
        "Removed": {"type": "integer", "description": "How many tasks RESULTS_REMOVED has removed after the retention period."}
        "Ended": {"type": "array", "items": {"$ref": "#/components/schemas/CycleResultState"}, "description": "The results of the latest 64 cycles of a council on the board, newest last. Missing if there are none."}

    HlcLastState:
      description: "Holds the HLC, signer and idempotency key of the last applied proposal. Later proposals must be ordered after it."
      type: "object"
      required: ["HLC", "Signer", "IdemKey"]
      properties:
        "HLC": {"type": "string", "description": "The proposal's HLC, such as `2026-01-05T12:00:00.000+00:00#0`, or that of the start of 1970 if there was none. Make the `hlc` of the next proposal later."}
        "Signer": {"type": "string", "description": "The principal that signed the proposal. Empty if there was none."}
        "IdemKey": {"type": "string", "description": "The proposal's idempotency key. Empty if there was none."}

    Identity:
      description: "Describes a registered key."
      type: "object"
      required: ["Name", "Roles", "Projects", "Revoked"]
      properties:
        "Name": {"type": "string", "description": "The key's name for people. It need not be unique."}
        "Roles": {"type": "array", "items": {"type": "string"}, "description": "Any of `admin`, `operator`, `policy`, `agent`, `elector`, `node`, `registrar`, `proposer:<region>`, `proposer:*`, `provider:<kind>`, `provider:*`, `reader` and `backup`. An invitation has `invitation` and `grants:<role>`."}
        "Projects": {"type": "array", "items": {"type": "string"}, "description": "The ids of the projects in which the roles apply, possibly with `@cluster`. Empty means all projects."}
        "Revoked": {"type": "boolean", "description": "True once the key is revoked. It cannot be registered again."}
        "ExpiresMs": {"type": "integer", "description": "When an invitation expires, in ms since 1970. Missing for every other key."}
        "UsedBy": {"type": "string", "description": "The principal that has joined with this invitation. Missing until INVITATION_ACCEPTED, and for other keys."}
        "RegisteredBy": {"type": "string", "description": "For an invited key, the principal of its invitation; for a person's own agents, that person; for an invitation, its admin. Otherwise missing, and also if an admin registered the key before statechart 9."}
        "Retired": {"type": "boolean", "description": "True if the key was revoked because its node left the cluster, and otherwise missing. Its facts still count."}

    IdentitiesState:
      description: "Holds the registered identities, by principal."
      type: "object"
      required: ["Phase", "Entries"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Entries": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/Identity"}, "description": "All keys, including revoked ones, by principal: `hmmm:pubkey:ed25519:` and 64 lower-case hex digits."}

    FeatureFlagState:
      description: "Holds the value of a feature flag."
      type: "object"
      required: ["Value", "ExpiresMs"]
      properties:
        "Value": {"type": "string", "description": "`legacy`, `shadow` or `swoosh` for a route, `on` or `off` for `bypass`, and `accepted` for `clocks`."}
        "ExpiresMs": {"type": "integer", "description": "When the value expires, in ms since 1970, or 0 for never. An expired flag stays in the state."}

    FlagsState:
      description: "Holds the routing and bypass flags."
      type: "object"
      required: ["Phase", "Values"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Values": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/FeatureFlagState"}, "description": "The flags that were ever set, by name. FLAG_SET sets `route.council`, `route.ingestion`, `route.execution` and `bypass`, and CLOCK_ACCEPTED sets `clocks`."}

    FinishedBackupState:
      description: "Describes a backup that was stored and verified."
      type: "object"
      required: ["ClusterId", "Index", "FinishedMs"]
      properties:
        "ClusterId": {"type": "string", "description": "The id of the cluster that was backed up. After a restore, it is the earlier cluster's until the next backup."}
        "Index": {"type": "integer", "description": "The log index of the backup's state."}
        "FinishedMs": {"type": "integer", "description": "When the backup was reported, in ms since 1970."}

    FailedBackupState:
      description: "Describes a backup that could not be stored or verified."
      type: "object"
      required: ["ClusterId", "Reason", "FailedMs"]
      properties:
        "ClusterId": {"type": "string", "description": "The id of the cluster whose backup has failed."}
        "Reason": {"type": "string", "description": "The error, as text."}
        "FailedMs": {"type": "integer", "description": "When the failure was reported, in ms since 1970."}

    SettingsState:
      description: "Holds the cluster's settings that differ from their defaults."
      type: "object"
      required: ["Phase", "Values"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Values": {"type": "object", "additionalProperties": true, "description": "The values by the setting's name (docs/reference/settings.md). A missing setting has its default."}
        "Retention": {"$ref": "#/components/schemas/RetentionPolicyState", "description": "The policy for projects that have none of their own, from CLUSTER_RETENTION_SET. Missing means forever."}
        "AcceptedGaps": {"type": "array", "items": {"type": "array", "items": {"type": "integer"}}, "description": "Recent spans of time that no leader has observed, each as `[start, end]` in ms since 1970, or missing. Admins have accepted them with TIME_GAPS_ACCEPTED, so they count toward the age of records."}
        "LastBackup": {"$ref": "#/components/schemas/FinishedBackupState", "description": "The backup of the latest BACKUP_FINISHED. Missing before the first."}
        "FailedBackup": {"$ref": "#/components/schemas/FailedBackupState", "description": "The failure of the latest BACKUP_FAILED, which stays after later backups. Missing before the first."}

    ClusterMemberState:
      description: "Describes a voting node of the cluster."
      type: "object"
      required: ["Incarnation", "Rejoined"]
      properties:
        "Incarnation": {"type": "string", "description": "The id of the node's store that its peers accept. For a node of the genesis, it is empty until the node's store is first replaced."}
        "Rejoined": {"type": "integer", "description": "How often MEMBER_REJOINED has accepted the node with a new store."}
        "Host": {"type": "string", "description": "The host name or IP address at which its peers reach the node. Missing for a node of the genesis."}
        "Port": {"type": "integer", "description": "The node's peer port, not its HTTP port. Missing for a node of the genesis."}

    NewMemberState:
      description: "Describes a node that a membership change adds: the address of its peer port, and its key."
      type: "object"
      required: ["Host", "Port", "Principal"]
      properties:
        "Host": {"type": "string", "description": "The host name or IP address at which its peers reach the node."}
        "Port": {"type": "integer", "description": "The node's peer port, not its HTTP port."}
        "Principal": {"type": "string", "description": "The principal of the node's key, which MEMBER_CHANGE_SEALED registers."}

    MemberChangeState:
      description: "Describes a change of the cluster's members that is in progress."
      type: "object"
      required: ["Members", "Adding", "Removing", "BegunAt", "SealedAt"]
      properties:
        "Members": {"type": "array", "items": {"type": "string"}, "description": "The names of all members after the change, sorted. They are the keys of `ready` in MEMBER_CHANGE_SEALED."}
        "Adding": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/NewMemberState"}, "description": "The nodes that the change adds, by name."}
        "Removing": {"type": "array", "items": {"type": "string"}, "description": "The names of the nodes that the change removes, sorted."}
        "BegunAt": {"type": "integer", "description": "The log index at which the change began. Send it as `begun_at` to seal, finish or cancel the change."}
        "SealedAt": {"type": "integer", "description": "The log index at which the new members took over, or 0 until MEMBER_CHANGE_SEALED."}

    MembersState:
      description: "Holds the cluster's voting nodes, and the number of their current configuration."
      type: "object"
      required: ["Phase", "ConfigEpoch", "Nodes"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "ConfigEpoch": {"type": "integer", "description": "The number of the current configuration, from 1. MEMBER_CHANGE_SEALED increases it."}
        "Nodes": {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/ClusterMemberState"}, "description": "The voting nodes, by name."}
        "Change": {"$ref": "#/components/schemas/MemberChangeState", "description": "The change in progress. Present from MEMBER_CHANGE_BEGUN until it is finished or cancelled."}
        "Seals": {"type": "array", "items": {"type": "integer"}, "description": "The log index at which each earlier configuration ended, oldest first. Missing if there was none."}
        "Retired": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "Maps each node name that may never be used again to the log index at which the node was removed, or at which its addition was cancelled. Missing if there are none."}

    ActiveChartState:
      description: "Identifies the chart, and so the rules, that apply to the next log entry."
      type: "object"
      required: ["Phase", "ChartHash", "Version"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "ChartHash": {"type": "string", "description": "The active statechart's hash (`sha256-` and 64 hex digits). Send it as `chart_hash` in BOOT_CONFIGURED."}
        "Version": {"type": "string", "description": "The active statechart's version, such as `9`. CHART_ACTIVATED changes it."}

    LedgerHorizonsState:
      description: "Holds the pruning horizon of each project."
      type: "object"
      required: ["Phase", "Horizons"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Horizons": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "The log index of `before_index` in the latest LEDGER_PRUNED, by project id; a missing project means 0. Idempotency keys that were applied before it may be used again."}

    RolloutState:
      description: "Holds the current plan for the rollout from WHOOSH to SWOOSH, and whether it is halted."
      type: "object"
      required: ["Phase", "Sign", "Value", "Source"]
      properties:
        "Phase": {"type": "string", "description": "The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases.", "enum": ["OPEN"]}
        "Sign": {"type": "string", "description": "The name of the measurement that has halted the rollout, such as a key of the plan's `stop`, or `missing data`. It is set from ROLLOUT_HALTED until ROLLOUT_PLANNED, and otherwise empty."}
        "Value": {"type": "string", "description": "The measured value as text, which need not be a number. Empty unless the rollout is halted."}
        "Source": {"type": "string", "description": "The source of the measurement, such as `p99_ms`. Empty unless the rollout is halted."}
        "Plan": {"type": "object", "additionalProperties": true, "description": "The inputs of the latest ROLLOUT_PLANNED, with their snake_case names, or missing. The next plan needs a higher `number`."}
        "PlannedMs": {"type": "integer", "description": "The time of the latest ROLLOUT_PLANNED, in ms since 1970. Missing without a plan."}

    Regions:
      description: "The regions of a project, or of `@cluster`. A response has those that were asked for and are in use"
      type: "object"
      properties:
        "Meta": {"$ref": "#/components/schemas/MetaState", "description": "What the project is for. Its phase is `ABSENT` or `CREATED`."}
        "Lifecycle": {"$ref": "#/components/schemas/LifecycleState", "description": "The project as a whole. Its phase is `BOOT`, `PROJECT_LIFECYCLE`, `EXECUTION` or `TERMINATED`."}
        "Boot": {"$ref": "#/components/schemas/BootState", "description": "The license check at the start. Its phase is `UNINITIALIZED`, `LICENSE_CHECK` or `LICENSED`."}
        "Ingestion": {"$ref": "#/components/schemas/IngestionState", "description": "The project's content. Its phase is `DISCOVER`, `FETCH`, `VALIDATE`, `INDEX` or `READY`."}
        "Council": {"$ref": "#/components/schemas/CouncilState", "description": "The council and its election. Its phase is `PLAN_ROLES`, `ELECT`, `TOOLING_SYNC` or `READY`."}
        "Environment": {"$ref": "#/components/schemas/EnvironmentState", "description": "The project's assets. Its phase is `ALLOCATE`, `PROVISION`, `HEALTHCHECK`, `READY` or `DEGRADED`."}
        "Execution": {"$ref": "#/components/schemas/ExecutionState", "description": "The council's cycle. Its phase is `IDLE`, `PLAN`, `WORK`, `REVIEW` or `REVERB`."}
        "License": {"$ref": "#/components/schemas/LicenseState", "description": "The current license. Its phase is `NONE`, `ACTIVE`, `GRACE` or `EXPIRED`."}
        "Pause": {"$ref": "#/components/schemas/PauseState", "description": "An operator's pause of the whole project. Its phase is `RUNNING` or `PAUSED`."}
        "Recovery": {"$ref": "#/components/schemas/RecoveryState", "description": "Whether the council has lost its quorum. Its phase is `STEADY` or `RECOVERY`."}
        "Policy": {"$ref": "#/components/schemas/PolicyState", "description": "The quarantine and its findings. Its phase is `CLEAR` or `QUARANTINED`."}
        "Tasks": {"$ref": "#/components/schemas/TasksState", "description": "The task board, always in the phase `OPEN`. Missing until the project first uses it."}
        "Retention": {"$ref": "#/components/schemas/RetentionState", "description": "What is kept and removed. Its phase is `OPEN` or `ERASED`. Missing until the project first uses it."}
        "Results": {"$ref": "#/components/schemas/CouncilResultsState", "description": "The results of earlier cycles, always in the phase `OPEN`. Missing until the project first uses it."}
        "Epoch": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "How many transitions have set each region's phase, even to the same one, by its name, such as `Council`. A missing name means 0."}
        "HLCLast": {"$ref": "#/components/schemas/HlcLastState", "description": "The last proposal that was applied to the project."}
        "Identities": {"$ref": "#/components/schemas/IdentitiesState", "description": "The registered keys and their roles."}
        "Flags": {"$ref": "#/components/schemas/FlagsState", "description": "The flags of the rollout from WHOOSH, and an admin's acceptance of the clocks."}
        "Settings": {"$ref": "#/components/schemas/SettingsState", "description": "The settings that differ from their defaults, and the cluster's retention policy."}
        "Members": {"$ref": "#/components/schemas/MembersState", "description": "The voting nodes, and any change to them that is in progress."}
        "Chart": {"$ref": "#/components/schemas/ActiveChartState", "description": "The active statechart."}
        "Ledgers": {"$ref": "#/components/schemas/LedgerHorizonsState", "description": "How far the idempotency keys of each project have been pruned."}
        "Rollout": {"$ref": "#/components/schemas/RolloutState", "description": "The plan of the rollout from WHOOSH, and whether it is halted."}
        "Control": {"description": "Derive the flags Paused, Degraded and Recovering from the phases of the project's regions.", "type": "object", "properties": {"Paused": {"type": "boolean"}, "Degraded": {"type": "boolean"}, "Recovering": {"type": "boolean"}}}

    LicenseFactBody:
      description: "Reports the cluster's license, from the license server KACHING or from a file. Its subject is the `cluster_id` of `GET /health`. A node may report it, and so may a key with the role `provider:license` or `provider:*` that is not limited to projects. With the status `active`, the guard `license_active` passes until `valid_until` or `expires_at`, whichever is earlier. The leader then proposes BOOT_LICENSE_GRANTED for new projects, and LICENSE_RENEWED for those in GRACE or EXPIRED. After `denied` or `suspended`, it proposes LICENSE_EXPIRED at once, which stops all work. Such a denial holds until a newer fact arrives, even after `expires_at`. In every other case the leader proposes LICENSE_GRACE, and LICENSE_EXPIRED when the grace period ends."
      type: "object"
      required: ["license_id", "status", "valid_until"]
      properties:
        "license_id": {"type": "string", "maxLength": 4096, "description": "The license authority's id for the license. It appears in the reasons that guards give."}
        "status": {"type": "string", "maxLength": 4096, "description": "`active`, `grace`, `suspended`, `expired` or `denied`. `denied` means that the server has refused the license, not that it failed to respond."}
        "valid_until": {"type": "integer", "description": "When the license ends, in ms since 1970."}
        "grace_until": {"type": "integer", "description": "The end of a grace period that the authority grants, in ms since 1970, or 0. It can only lengthen the period that the setting `license_grace_ms` gives."}
        "features": {"type": "array", "items": {"type": "string", "maxLength": 128}, "description": "The names of the licensed features. No guard reads them."}
        "max_nodes": {"type": ["integer", "null"], "description": "The licensed number of nodes, or null if the license names none. It is not enforced."}
        "token_fingerprint": {"type": "string", "maxLength": 4096, "description": "The SHA-256 of KACHING's token as 64 hex digits without a prefix, or empty. No guard reads it."}
      additionalProperties: false

    LicenseFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["license"]}
        "body": {"$ref": "#/components/schemas/LicenseFactBody"}

    BeatFactBody:
      description: "Reports one beat of BACKBEAT, whose phase decides which windows are open. Its subject is the word `backbeat`. A node may report it, and so may a key with the role `provider:beat` or `provider:*` that is not limited to projects. The guards `window_open` and `new_window` read it if the setting `window_source` is `backbeat`. The `phase` `plan` or `execute` opens the time classes plan, work and reverb. `review` opens only review, and any other word opens none. The current window is unknown from `expires_at`, or `beat_stale_after_beats` beats after `observed_at` if that is earlier. Deadlines in beats use the newest fact however old it is, and with any `window_source`."
      type: "object"
      required: ["cluster_id", "beat_index", "downbeat", "phase", "deadline_at", "tempo_mbpm", "window_id"]
      properties:
        "cluster_id": {"type": "string", "maxLength": 4096, "description": "BACKBEAT's name for its own cluster, which is not SWOOSH's cluster id. No guard reads it."}
        "beat_index": {"type": "integer", "description": "The number of the beat. The deadlines in beats of plans and claims are compared with it."}
        "downbeat": {"type": "boolean", "description": "True for the first beat of a bar. No guard reads it."}
        "phase": {"type": "string", "maxLength": 4096, "description": "The phase of the beat: `plan`, `execute` or `review`."}
        "deadline_at": {"type": "integer", "description": "When `phase` ends, in ms since 1970. From then on, every time class is closed until the next fact."}
        "tempo_mbpm": {"type": "integer", "description": "The tempo in thousandths of a beat per minute: 60000 is one beat a second. With 0 or less, no window opens."}
        "window_id": {"type": "string", "maxLength": 4096, "description": "The id of the current window, which proposals then send as their `window_id`."}
      additionalProperties: false

    BeatFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["beat"]}
        "body": {"$ref": "#/components/schemas/BeatFactBody"}

    BarReportFactBody:
      description: "Holds BACKBEAT's report on the latest bar, which is a group of beats. Its subject is the word `backbeat`, so that only one report is kept. A node may report it, and so may a key with the role `provider:bar_report` or `provider:*` that is not limited to projects. If the setting `window_source` is `backbeat`, the guard `window_open` takes it as proof that the window has ended. Transitions of the time class reverb then need not wait for a beat of the next window. The guard reads only `window_id`, for as long as the fact is stored, even after `expires_at`."
      type: "object"
      required: ["window_id", "from_beat", "to_beat"]
      properties:
        "window_id": {"type": "string", "maxLength": 4096, "description": "The id of the window that has ended. It is compared with `Execution.ActiveWindowID`."}
        "from_beat": {"type": "integer", "description": "The index of the bar's first beat."}
        "to_beat": {"type": "integer", "description": "The index of the bar's last beat, inclusive."}
        "agents_reporting": {"type": "integer", "description": "How many agents reported to BACKBEAT during the bar."}
        "on_time_reviews": {"type": "integer", "description": "BACKBEAT's count of the reviews that were on time."}
        "help_promises_fulfilled": {"type": "integer", "description": "BACKBEAT's count of the promises of help that were fulfilled."}
        "secret_rotations_ok": {"type": "boolean", "description": "Whether BACKBEAT reports the rotations of secrets as successful. The default is `true`."}
        "drift_ms": {"type": "integer", "description": "BACKBEAT's `tempo_drift_ms`, rounded to whole milliseconds. It may be negative."}
      additionalProperties: false

    BarReportFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["bar_report"]}
        "body": {"$ref": "#/components/schemas/BarReportFactBody"}

    PolicyFactBody:
      description: "Reports the version and hash of the leader's policy for secrets. Its subject is the word `policy`. The leader reports it by itself. A key with the role `provider:policy` or `provider:*` that is not limited to projects may report it too. No guard or automatic transition reads it, and it changes no policy. In `GET /health`, each node shows whether its own policy agrees with the stored fact, even after `expires_at`."
      type: "object"
      required: ["version", "policy_hash"]
      properties:
        "version": {"type": "string", "maxLength": 4096, "description": "The version that the policy states."}
        "policy_hash": {"type": "string", "maxLength": 4096, "description": "The hash of the policy: `sha256-` and 64 lower-case hex digits."}
      additionalProperties: false

    PolicyFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["policy"]}
        "body": {"$ref": "#/components/schemas/PolicyFactBody"}

    FindingFactBody:
      description: "Reports a scanner's finding in one version of a project's content. Its subject is the content hash, spelled exactly as in `Ingestion.Candidate`, so it applies to every project with that content. A later report replaces a blocking finding only if it has the same provider, rule, location and value hash. A node may report it, and so may a key with the role `provider:finding` or `provider:*` that is not limited to projects. Until `expires_at`, the guard `content_clear` refuses INGESTION_VALIDATED for that content if the severity blocks, unless the finding is in `Policy.Released` or `Policy.Allowed`. The fact does not quarantine a project, which takes INGESTION_REJECTED, and it does not affect content that is already validated."
      type: "object"
      required: ["rule", "severity"]
      properties:
        "rule": {"type": "string", "maxLength": 4096, "description": "The name of the scanner's rule that has matched."}
        "severity": {"type": "string", "maxLength": 4096, "description": "Usually `low`, `medium`, `high`, `critical` or `quarantine`. Every word blocks except `none`, `info`, `informational`, `note`, `negligible`, `low`, `minor`, `warning`, `moderate` and `medium`, in upper or lower case."}
        "location": {"type": "string", "maxLength": 4096, "description": "Where the value was found, such as `path:line`, or empty."}
        "value_hash": {"type": "string", "maxLength": 4096, "description": "A hash of the value, as `sha256-` and 64 lower-case hex digits; never the value itself. A released finding is recognised by `rule` and this hash, or by `rule` and `location` if this is empty."}
        "policy_version": {"type": "string", "maxLength": 4096, "description": "The version of the policy that the scanner used, or empty. No guard reads it."}
      additionalProperties: false

    FindingFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["finding"]}
        "body": {"$ref": "#/components/schemas/FindingFactBody"}

    ToolFactBody:
      description: "Reports the result of probing an MCP server. Its subject is the tool's name, as a key of `pins` in COUNCIL_TOOLING_SYNCED. A node may report it, and so may a key with the role `provider:tool` or `provider:*` that is not limited to projects. The guard `tools_green` refuses that transition unless each pinned tool is reachable and matches its pin. The fact counts until `expires_at`, and only while it is younger than the setting `tool_age_ms`, or `tool_age_beats` while beats arrive. A later fact does not change the phase of a council that is READY. Until a day after any such fact expires, the guard `tools_pinned_or_unneeded` refuses empty `pins`, unless an operator signs or the council was last ready without tools."
      type: "object"
      required: ["reachable", "version"]
      properties:
        "reachable": {"type": "boolean", "description": "Whether the server can be used. The leader's probe reports true once the server's responses have stayed the same for the setting `tool_dwell_ms`."}
        "version": {"type": "string", "maxLength": 4096, "description": "The version that the server reports. It is compared with the version or range of the pin."}
        "tools_hash": {"type": "string", "maxLength": 4096, "description": "The hash of the names, descriptions and schemas of the server's tools, as `sha256-` and 64 lower-case hex digits, or empty. If the pin has a part after `#`, it must equal that."}
        "name": {"type": "string", "maxLength": 4096, "description": "The name that the server reports, which may differ from the subject. No guard reads it."}
        "protocol_version": {"type": "string", "maxLength": 4096, "description": "The version of MCP that the server speaks, or empty. No guard reads it."}
        "detail": {"type": "string", "maxLength": 4096, "description": "Why the server does not count as reachable, or empty."}
      additionalProperties: false

    ToolFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["tool"]}
        "body": {"$ref": "#/components/schemas/ToolFactBody"}

    CapacityFactBody:
      description: "Reports how many units are free for the assets of environments. Its subject is the pool's name. Guards read only the pool `default`, for every project. A node may report it, and so may a key with the role `provider:capacity` or `provider:*` that is not limited to projects. The guard `capacity_available` refuses ENVIRONMENT_CAPACITY_ALLOCATED unless an unexpired fact has enough free units. Until a day after `expires_at`, the guard `assets_present_or_unneeded` lets only an operator skip the allocation, by proposing ENVIRONMENT_HEALTHY in the phase ALLOCATE."
      type: "object"
      required: ["units_free"]
      properties:
        "units_free": {"type": "integer", "description": "The free capacity, 0 or more, in the same unit as the `units` of assets. An allocation does not reduce it; only a newer fact does."}
      additionalProperties: false

    CapacityFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["capacity"]}
        "body": {"$ref": "#/components/schemas/CapacityFactBody"}

    HealthFactBody:
      description: "Reports the health of a project's environment. Its subject is the project id. A node may report it, and so may a key with the role `provider:health` or `provider:*`. A key that is limited to projects may report only on those. It counts until `expires_at`. While it is green, the guard `no_fault_reported` allows ENVIRONMENT_HEALTHY, for which a project with assets needs such a fact. Once content is pinned, the leader proposes that transition in HEALTHCHECK and DEGRADED, and in READY if the content has changed, unless an operator has taken the environment out of service. While it is amber or red, the guard `unhealthy_or_operator` allows ENVIRONMENT_DEGRADED, which the leader proposes in HEALTHCHECK and READY. The expiry of a fact does not degrade an environment."
      type: "object"
      required: ["status"]
      properties:
        "status": {"type": "string", "maxLength": 4096, "description": "`green`, `amber` or `red`. `amber` and `red` have the same effect."}
        "detail": {"type": "string", "maxLength": 4096, "description": "What is wrong, as text for people, or empty."}
      additionalProperties: false

    HealthFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["health"]}
        "body": {"$ref": "#/components/schemas/HealthFactBody"}

    AgentReportsState:
      description: "Says when an agent without a key has sent what is stored about it, so that no late request replaces that."
      type: "object"
      properties:
        "registered_ms": {"type": "integer", "description": "When its newest registration reached the cluster, in ms since 1970, or 0."}
        "status_ms": {"type": "integer", "description": "When its newest status or registration reached the cluster, in ms since 1970, or 0."}
        "requests": {"type": "array", "items": {"type": "string", "maxLength": 128}, "maxItems": 16, "description": "The hashes of its latest idempotency keys, newest last."}
      additionalProperties: false

    AgentFactBody:
      description: "Reports that an agent is present. Its subject is the agent's principal, or `whoosh:<id>` if a node reports an agent that has no key. A node may report it, and so may a key with the role `provider:agent` or `provider:*`; the role `agent` is not enough. A key that is limited to projects may report only keys that are limited to some or all of those projects, including itself. The agent is present until `expires_at`, whatever the body says. The guards `elected_council_below_quorum` and `quorate_or_formed` count the present members of a council whose `Council.Formation` is null. During execution, the leader proposes EXECUTION_QUORUM_LOST if they are no majority, and CONTROL_RECOVERED once they are. So the members of such a council must keep reporting. In a council on the board that the nodes elect, the guard `seat_vacant` lets another agent claim the seat of a member whose fact has expired. During an election, the leader releases the claim of an absent agent that has no key. The fact does not extend the claim to a task."
      type: "object"
      required: ["name"]
      properties:
        "name": {"type": "string", "maxLength": 128, "description": "The name that the agent gives itself."}
        "capabilities": {"type": "array", "items": {"type": "string", "maxLength": 128}, "maxItems": 64, "description": "What the agent can do, in its own words. No guard reads them."}
        "endpoint": {"type": "string", "maxLength": 512, "description": "The base URL of the agent's HTTP server, as `http(s)://host:port`, or empty. The leader sends offers of open roles there, if its configuration allows the address."}
        "multiaddrs": {"type": "array", "items": {"type": "string", "maxLength": 512}, "maxItems": 16, "description": "The agent's libp2p multiaddresses, best first."}
        "transport": {"type": "string", "maxLength": 128, "description": "The transport that the agent prefers, or empty."}
        "certificate_hash": {"type": "string", "maxLength": 128, "description": "The hash of the agent's certificate, in any form, or empty. Nodes pass it on, and do not check it."}
        "status": {"type": "string", "maxLength": 128, "description": "The status that the agent reports, in its own words. It does not affect whether the agent is present."}
        "reports": {"anyOf": [{"$ref": "#/components/schemas/AgentReportsState"}, {"type": "null"}], "description": "Leave it out. Nodes set it for the callers of WHOOSH's routes, since statechart 12."}
      additionalProperties: false

    AgentFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["agent"]}
        "body": {"$ref": "#/components/schemas/AgentFactBody"}

    HeartbeatFactBody:
      description: "Renews the lease of a runner or of a pool of agents, without a record. It needs statechart 11, and has no fields. Its subject is `runner/PROJECT/PRINCIPAL` or `pool/PROJECT/PRINCIPAL`. Only that principal may report it, with the role that RUNNER_REPORTED or AGENTS_PRESENT needs, after it has proposed that transition with `heartbeats`. If the fact is refused, propose the transition again. The setting `agent_age_ms` limits its age. It lasts for `expires_at` minus `observed_at`, at most a day. That time counts from its log entry, so a wrong clock does not change it. Afterwards, the leader ends the lease with LEASES_EXPIRED."
      type: "object"
      properties: {}
      additionalProperties: false

    HeartbeatFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["heartbeat"]}
        "body": {"$ref": "#/components/schemas/HeartbeatFactBody"}

    IssueValueState:
      description: "Holds the newest value that a forge's events have shown for one property of an issue."
      type: "object"
      properties:
        "value": {"type": "string", "maxLength": 4096, "description": "The value, or a hash of it."}
        "updated_ms": {"type": "integer", "description": "The issue's `updated_at` in the newest such event, in ms since 1970, or 0 if there was none."}
        "received_ms": {"type": "integer", "description": "When that event reached the cluster, in ms since 1970. It orders events with the same `updated_ms`."}
      additionalProperties: false

    IssueFactBody:
      description: "Records the newest webhooks about an issue, so that they take effect in the forge's order. It needs statechart 12, and nodes report it by themselves. Its subject is a hash of the issue's identity. Its `seq` must be one more than that of the stored fact, or 0 if there is none. Its times count from its log entry. It expires after seven days, unless the issue has a task. Beyond 10,000 such facts, a new one displaces an old one."
      type: "object"
      properties:
        "state": {"$ref": "#/components/schemas/IssueValueState", "description": "Whether the issue is `open` or `closed`."}
        "labels": {"$ref": "#/components/schemas/IssueValueState", "description": "Those of the issue's labels that make it a task or a brief, separated by line breaks."}
        "text": {"$ref": "#/components/schemas/IssueValueState", "description": "A hash of the newest title and text that may be given to agents."}
        "reopening": {"$ref": "#/components/schemas/IssueValueState", "description": "The hash of the event that may reopen the issue's task, or empty since the issue was closed."}
        "received": {"type": "array", "items": {"type": "string", "maxLength": 128}, "maxItems": 16, "description": "The hashes of the latest events, newest last. Since statechart 13, each may end with that of its delivery id."}
        "processed": {"type": "array", "items": {"type": "string", "maxLength": 128}, "maxItems": 16, "description": "The hashes of the latest events that must not be acted on again, newest last."}
      additionalProperties: false

    IssueFact:
      type: "object"
      required: ["kind", "body"]
      properties:
        "kind": {"type": "string", "enum": ["issue"]}
        "body": {"$ref": "#/components/schemas/IssueFactBody"}

    Observation:
      description: "A kind of fact with its body, which explains the subject"
      oneOf:
        - {"$ref": "#/components/schemas/LicenseFact"}
        - {"$ref": "#/components/schemas/BeatFact"}
        - {"$ref": "#/components/schemas/BarReportFact"}
        - {"$ref": "#/components/schemas/PolicyFact"}
        - {"$ref": "#/components/schemas/FindingFact"}
        - {"$ref": "#/components/schemas/ToolFact"}
        - {"$ref": "#/components/schemas/CapacityFact"}
        - {"$ref": "#/components/schemas/HealthFact"}
        - {"$ref": "#/components/schemas/AgentFact"}
        - {"$ref": "#/components/schemas/HeartbeatFact"}
        - {"$ref": "#/components/schemas/IssueFact"}

    Fact:
      description: "Holds the JSON body of `POST /admin/facts`, which is a signed observation of the outside world. The cluster keeps only the newest fact for each kind and subject, and the findings that still block. A fact no longer counts once its provider's key is revoked, unless that happened because a node left the cluster."
      type: "object"
      required: ["kind", "subject", "observed_at", "seq", "expires_at", "body", "provider"]
      properties:
        "kind": {"description": "`license`, `beat`, `bar_report`, `policy`, `finding`, `tool`, `capacity`, `health`, `agent`, `heartbeat` or `issue`.", "enum": ["license", "beat", "bar_report", "policy", "finding", "tool", "capacity", "health", "agent", "heartbeat", "issue"]}
        "subject": {"type": "string", "description": "What the fact is about, as the description of its kind defines it: 1 to 200 characters other than NUL. A wrong subject may be accepted, and the fact then has no effect."}
        "observed_at": {"type": "integer", "description": "When the observation was made, in ms since 1970. It may be ahead of the cluster's clock by at most the setting `max_skew_ms`, and behind it by at most the setting `<kind>_age_ms`."}
        "seq": {"type": "integer", "description": "A number from 0 that orders facts with the same `observed_at`. The pair of `observed_at` and `seq` must be greater than that of the stored fact of this kind and subject."}
        "expires_at": {"type": "integer", "description": "When the fact expires, in ms since 1970. There is no value for \"never\": with 0 it has already expired."}
        "body": {"description": "The observation, with the fields of its `kind`. Unknown fields are refused."}
        "provider": {"type": "string", "description": "The principal of the key that signs. Except for a heartbeat, it needs the role `provider:<kind>` or `provider:*`."}
        "gathered_term": {"type": ["integer", "null"], "description": "Leave it out. Only the leader sets it, to its Raft term, so that the fact is refused in any other term."}
        "signature": {"type": ["string", "null"], "description": "The provider's Ed25519 signature, in base64url without padding (docs/reference/signatures.md#what-is-signed)."}
      additionalProperties: false
      allOf: [{"allOf": [{"$ref": "#/components/schemas/Observation"}]}]
