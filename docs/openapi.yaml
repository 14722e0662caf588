# The HTTP API of a node. tests/http/test_openapi.py checks that this file lists exactly the routes that are served, and
# the tests in tests/http validate each response against it. `make docs` generates cluster/http/openapi.json from it.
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
        - {name: task, in: query, description: "Only the task with this id", schema: {type: string}}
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
                  user: {type: [string, "null"]}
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
    head: {tags: [health], operationId: headLive, security: [{}], responses: *probe}
    options: &options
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
    head: {tags: [health], operationId: headReady, security: [{}], responses: *probe}
    options: *options

  /leader:
    get: {tags: [health], operationId: leader, summary: "A probe that passes if this node is the leader", security: [{}], responses: *probe}
    head: {tags: [health], operationId: headLeader, security: [{}], responses: *probe}
    options: *options

  /follower:
    get: {tags: [health], operationId: follower, summary: "A probe that passes if this node follows a leader", security: [{}], responses: *probe}
    head: {tags: [health], operationId: headFollower, security: [{}], responses: *probe}
    options: *options

  /wal:
    get:
      tags: [reads]
      operationId: wal
      summary: "The write-ahead log (WAL) of one project, with one record for each accepted transition"
      parameters: &page
        - {$ref: "#/components/parameters/project"}
        - {name: from, in: query, schema: {type: integer, minimum: 0, default: 1}, description: First sequence number}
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

  /rejections:
    get:
      tags: [reads]
      operationId: rejections
      summary: Recent refusals
      description: |
        Proposals and facts that were sent to this node with a valid signature, and were refused.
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
      responses:
        "200": {description: Text format 0.0.4, content: {text/plain: {schema: {type: string}}}}
        "500": {$ref: "#/components/responses/Refused"}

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
        "301": {$ref: "#/components/responses/PageMoved"}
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
        "301": {$ref: "#/components/responses/PageMoved"}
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
      summary: "Ask a node to take a snapshot, now or as soon as the minimum interval between snapshots has passed"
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
      summary: References to the results of a council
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
      description: "Proposes TASK_DONE, or TASK_RETURNED if `status` is `failed` or `released`; for a task of a council's plan, EXECUTION_TASK_COMPLETED or EXECUTION_TASK_RELEASED. A `result` that has more than 4,096 characters or a likely secret is kept as a hash, and `warnings` says so. The task keeps the address of the first artifact as its evidence, or the hash of the result if there is no artifact."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks/{id}/review:
    post:
      tags: [whoosh]
      operationId: whooshReviewTask
      summary: Approve or reject the task of another member
      description: "Proposes EXECUTION_APPROVAL_RECORDED. `verdict` is `approve` or `reject`, and a rejection needs a `reason`. `commit` or `evidence` may name the result that was reviewed. If a newer result has replaced that one, the response is 409. WHOOSH does not have this route."
      security: [{}, {whooshToken: []}]
      parameters: *whooshId
      requestBody: *whooshBody
      responses: *whooshPost

  /api/v1/tasks/ingest:
    post:
      tags: [whoosh]
      operationId: whooshIngest
      summary: "Add an issue as a task, or add sources to a project's content"
      description: "Proposes TASKS_ADDED for the project with the given id or repository, and INGESTION_SOURCES_RESOLVED if `sources` or the repository are new."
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
      description: "In REVERB, proposes EXECUTION_SUBMITTED, and `status` is `submitted`. Otherwise it proposes EXECUTION_SUBMISSION_RECEIVED, and `status` is `accepted`: the result is kept, and submitted after its review. Before statechart 8, that response is 400."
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
    readToken: {type: http, scheme: bearer, description: "Required for reads if the node has `http.read_tokens`, or `http.readers` is `keys`. It is a token from that file, which opens all projects, or one that a key has signed (`swoosh identity token`), which opens that key's projects. A node asks for it with the response header `X-Swoosh-Token-Seconds`"}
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
      description: "Preferences as in RFC 7240. `wait=SECONDS` limits how long the node waits for an outcome; a POST may always wait 1 s, and as long as usual while the node has eight others with a wait below 5 s. On /transition, `respond-async` asks for the status 202. `turn` makes callers that are refused with STALE_STATE get the new hash one at a time, so that their retries do not collide"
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
    PageMoved:
      description: "The page was part of an earlier manual"
      headers: {Location: {schema: {type: string}, description: The page or section that has replaced it}}
      content: {text/plain: {schema: {type: string}}}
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
      required: [current_state_hash, transition, inputs_hash, signer, idem_key, hlc]
      properties:
        current_state_hash: {type: string, description: "The hash of the state on which the proposal is based, with the prefix `sha256-` or `sha256:`, or as bare hex. It may also be the hash of only the part that the transition concerns (docs/reference/hashes.md). Use `genesis` for a new project, and for transitions marked `unseen` in the statechart if you have not read the state. In a signed batch, `@prev` stands for the result of the previous proposal"}
        transition: {type: string, description: The canonical name or an alias}
        inputs_hash: {type: string, description: "SHA-256 over `swoosh/inputs/v1`, a line feed and the canonical bytes of `inputs`"}
        signer: {type: string, description: "`hmmm:pubkey:` and an Ed25519 key"}
        idem_key: {type: string, pattern: "^[A-Za-z0-9._:@/-]{1,200}$", description: "The idempotency key. A project applies each key at most once"}
        hlc: {type: string, description: "The caller's hybrid logical clock, as a time and a counter (`2025-10-19T01:23:45.678+00:00#7`) or as `physical-logical-node`"}
        window_id: {type: string, maxLength: 137, default: ""}
        evidence: {type: array, maxItems: 64, items: {type: string, maxLength: 512}, description: "Addresses that begin with `ucxl://` or `bubble://`"}
        project: {type: string, default: default}
        inputs: {type: [object, "null"]}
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

    Fact:
      type: object
      required: [kind, subject, observed_at, seq, expires_at, body, provider]
      properties:
        kind: {enum: [license, beat, bar_report, policy, finding, tool, capacity, health, agent]}
        subject: {type: string}
        observed_at: {type: integer, description: Milliseconds since 1970}
        seq: {type: integer}
        expires_at: {type: integer}
        body: {type: object}
        provider: {type: string}
        gathered_term: {type: [integer, "null"]}
        signature: {type: [string, "null"]}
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
        order: {enum: [snapshot, backup, transfer-leadership, outbox-retry, outbox-pass-over]}
        node: {type: string, description: "The id of the node that is to carry out the order"}
        hlc: {type: string, description: "A timestamp within 30 s of that node's clock"}
        signer: {type: string, description: "A key with the role `admin`"}
        to: {type: [string, "null"], description: "The order's target. For transfer-leadership it is the next leader, for outbox-retry an outbox, and for outbox-pass-over a record, as `outbox/project/seq`"}
        signature: {type: string, description: "A signature of kind `order`"}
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

    GuardsV1:
      type: object
      description: "The guards' results, as the five booleans that SWOOSH v1.0.0 returned"
      required: [LicenseOK, BackbeatOK, QuorumOK, PolicyOK, MCPHealthy]
      properties:
        LicenseOK: {type: boolean}
        BackbeatOK: {type: boolean}
        QuorumOK: {type: boolean}
        PolicyOK: {type: boolean}
        MCPHealthy: {type: boolean}
      additionalProperties: false

    Accepted:
      type: object
      required: [success, state_hash, quarantined, duplicate, project, transition, idem_key, index, seq, hlc, state_pre_hash, state_post_hash, record_hash, guard_outcomes, guards_v1, decision]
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
        guards_v1: {$ref: "#/components/schemas/GuardsV1"}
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
        evidence: {type: [string, "null"]}
        result: {type: [string, "null"], description: "The result of a completed task, or its hash"}
        reason: {type: [string, "null"], description: Why it was last opened again}
        cycle: {type: integer, description: "For a council's task, the number of its cycle"}
        delivered: {type: boolean, description: "For a council's task whose plan has ended. It is false if an operator dropped the plan"}
        removed: {const: true, description: "The task was removed after the retention period. Left out otherwise"}
        outcome: {enum: [merged, completed, dropped], description: How the removed task had ended}
        finished_at: {type: string, description: "When the removed task, or the plan of a council's task, had ended"}
        ucxl_address: {type: string}
      additionalProperties: false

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
      required: [success, error, code, failing_guard, reasons, state_hash, hlc_last, quarantined, retryable, help, guard_outcomes, guards_v1]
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
        guards_v1: {$ref: "#/components/schemas/GuardsV1"}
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
            total: {type: integer, description: "The number of projects that match `search`, on all pages. `@cluster` is not counted"}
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

    Members:
      type: object
      required: [status, summary, faults_left, node, leader, index, cluster_id, insecure, traffic, checkpoint, halted, members]
      properties:
        status: {enum: [healthy, degraded, cold, no_leader, diverged]}
        summary: {type: string, description: The reason in one line}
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
          description: The latest ten terms with a leader that the running members have seen, the newest first
          items:
            type: object
            required: [term, leader, at_ms]
            properties:
              term: {type: integer}
              leader: {type: string}
              at_ms: {type: [integer, "null"], description: "Milliseconds since 1970; null if every member that answers has started since"}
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
        joining:
          type: array
          description: The nodes that a change of members is adding. They have the data, but no vote yet
          items: {$ref: "#/components/schemas/Members/properties/members/items"}
        members:
          type: array
          items:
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
                        name: {type: string}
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
        State: {enum: [open, merged, closed]}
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

    Identity:
      description: A registered key, or an invitation to register one (docs/forges.md#invite-a-colleague)
      type: object
      required: [Name, Roles, Projects, Revoked]
      properties:
        Name: {type: string}
        Roles: {type: array, items: {type: string}, description: "An invitation has the role `invitation`, and `grants:ROLE` for each role that it gives"}
        Projects: {type: array, items: {type: string}, description: The projects in which the key may sign. An empty list means all}
        Revoked: {type: boolean}
        ExpiresMs: {type: integer, description: "Only for an invitation. When it expires, in milliseconds since 1970"}
        UsedBy: {type: string, description: Only for an invitation that was used. The key that joined with it}
        RegisteredBy: {type: string, description: "For an invited key, its invitation. For an agent of an invited key, that key"}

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
        untold: {type: integer, description: "How many changes could not be passed on to WHOOSH, summed over all nodes"}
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
