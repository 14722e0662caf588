# THE machine. Every region, phase, transition, gate and time class of SWOOSH is written here and nowhere else; guards,
# effects and inputs are named here and defined in swoosh/regions/<region>.py (or swoosh/guards.py where regions share
# them). `bind` refuses to start when this file and the code disagree in either direction.
#
# A transition:
#   region   where the rule lives and whose epoch it advances         from   phases it may leave
#   to       the phase it enters                                      also   other regions it moves
#   asks     phases other regions must be in                          guards judged in this order, all of them
#   inputs   the type of its inputs                                   effect what it changes beside the phase
#   entry    COLLECTION.INPUT if it concerns only the entries that this input names; else it concerns its region
#   unseen   true if the guards check all that a caller would look at there, so that it need not have seen the state
#   logged   inputs that its WAL record shows, never free text; LIST.MEMBER for that member of each item
#   by       roles that may sign it (default: proposer, operator; `proposer` = proposer:<region> or proposer:*)
#   window   its time class, which implies the guard window_open      aliases other spellings callers use
#   creates  true for the one transition that may meet a project nobody created yet
#   why      one sentence for the operator

machine: SWOOSH
version: "5"

# The statechart as the brief draws it. Nodes with `region` rest in that region's phases.
tree:
  BOOT: {region: boot}
  PROJECT_LIFECYCLE:
    parallel: true
    children:
      Ingestion: {region: ingestion}
      Council: {region: council}
      Environment: {region: environment}
  EXECUTION: {region: execution, initial: PLAN}
  CONTROL:
    parallel: true
    children:
      License: {region: license}
      Pause: {region: pause}
      Recovery: {region: recovery}
  TASKS: {region: tasks}
  POLICY: {region: policy}
  TERMINATED: {final: true}

# Judged in this order, before phase and guards. A gate is closed while any listed region is in a listed phase.
gates:
  - name: terminated
    closed_while: {lifecycle: [TERMINATED]}
    blocks: [meta, lifecycle, boot, ingestion, council, environment, execution, tasks, license, pause, recovery, policy]
    code: TERMINATED
  - name: quarantined
    closed_while: {policy: [QUARANTINED]}
    blocks: [lifecycle, ingestion, council, environment, execution, tasks]
    except: [POLICY_BLOCK_CONFIRMED, PROJECT_CLOSED, ENVIRONMENT_EFFECT_CONFIRMED, ENVIRONMENT_EFFECT_REVERT_REQUESTED,
             ENVIRONMENT_EFFECT_REVERTED]
    code: QUARANTINED
  - name: paused
    closed_while: {pause: [PAUSED], license: [EXPIRED]}
    blocks: [lifecycle, ingestion, council, environment, execution, tasks]
    except: [POLICY_BLOCK_CONFIRMED, PROJECT_CLOSED, ENVIRONMENT_EFFECT_CONFIRMED, ENVIRONMENT_EFFECT_REVERT_REQUESTED,
             ENVIRONMENT_EFFECT_REVERTED]
    code: PAUSED
  - name: recovering
    closed_while: {recovery: [RECOVERY]}
    blocks: [execution]
    except: [EXECUTION_PLAN_CHANGED]
    code: RECOVERING
  - name: unlicensed
    closed_while: {lifecycle: [BOOT]}
    blocks: [ingestion, council, environment, execution, tasks]
    code: NOT_LICENSED

project:
  regions:
    meta: {initial: ABSENT, phases: [ABSENT, CREATED], final: [CREATED]}
    lifecycle: {initial: BOOT, phases: [BOOT, PROJECT_LIFECYCLE, EXECUTION, TERMINATED], final: [TERMINATED]}
    boot: {initial: UNINITIALIZED, phases: [UNINITIALIZED, LICENSE_CHECK, LICENSED], final: [LICENSED]}
    ingestion: {initial: DISCOVER, phases: [DISCOVER, FETCH, VALIDATE, INDEX, READY]}
    council: {initial: PLAN_ROLES, phases: [PLAN_ROLES, ELECT, TOOLING_SYNC, READY]}
    environment: {initial: ALLOCATE, phases: [ALLOCATE, PROVISION, HEALTHCHECK, READY, DEGRADED]}
    execution: {initial: IDLE, phases: [IDLE, PLAN, WORK, REVIEW, REVERB]}
    tasks: {initial: OPEN, phases: [OPEN]}
    license: {initial: NONE, phases: [NONE, ACTIVE, GRACE, EXPIRED]}
    pause: {initial: RUNNING, phases: [RUNNING, PAUSED]}
    recovery: {initial: STEADY, phases: [STEADY, RECOVERY]}
    policy: {initial: CLEAR, phases: [CLEAR, QUARANTINED]}

  transitions:
    PROJECT_CREATED:
      region: meta
      creates: true
      from: [ABSENT]
      to: CREATED
      by: [proposer:any, operator, node]
      inputs: ProjectBrief
      effect: create_project
      why: A project begins with a brief, a repository and the roles it will need.
    PROJECT_CLOSED:
      region: lifecycle
      from: [BOOT, PROJECT_LIFECYCLE, EXECUTION]
      to: TERMINATED
      by: [operator]
      guards: [not_default, sagas_at_rest]
      inputs: Reason
      effect: close_project
      why: An operator ends a project. Its assets stay, so run `swoosh worker provision --teardown` first.

    BOOT_CONFIGURED:
      region: boot
      from: [UNINITIALIZED]
      to: LICENSE_CHECK
      by: [node, proposer, operator]
      guards: [chart_matches]
      inputs: Configuration
      effect: configure
      aliases: [CONFIG_OK]
      why: The configuration names the very chart this cluster runs.
    BOOT_LICENSE_GRANTED:
      region: boot
      from: [LICENSE_CHECK]
      to: LICENSED
      also: {lifecycle: PROJECT_LIFECYCLE, license: ACTIVE}
      by: [node, proposer, operator]
      guards: [license_active]
      inputs: Nothing
      effect: grant_license
      aliases: [LICENSE_GRANTED, LICENSED]
      why: The hard gate. Nothing but the license authority opens it.
    BOOT_LICENSE_FAILED:
      region: lifecycle
      from: [BOOT]
      to: TERMINATED
      asks: {boot: [LICENSE_CHECK]}
      by: [operator]
      guards: [license_denied, not_default]
      inputs: Reason
      effect: close_project
      aliases: [LICENSE_FAILED]
      why: A signed denial, confirmed by an operator, ends a project that never ran; a lapsed invoice alone ends nothing.

    LICENSE_RENEWED:
      region: license
      from: [ACTIVE, GRACE, EXPIRED]
      to: ACTIVE
      by: [node, proposer, operator]
      guards: [license_active, license_newer]
      inputs: Nothing
      effect: renew_license
      why: A newer active license is in force; every phase stays where it was.
    LICENSE_GRACE:
      region: license
      from: [ACTIVE]
      to: GRACE
      by: [node, proposer, operator]
      guards: [license_unavailable]
      inputs: Nothing
      effect: begin_grace
      why: The authority cannot be reached or throttles us; work goes on for a bounded time.
    LICENSE_EXPIRED:
      region: license
      from: [ACTIVE, GRACE]
      to: EXPIRED
      by: [node, proposer, operator]
      guards: [grace_over_or_denied]
      inputs: Nothing
      effect: expire_license
      why: Grace is over or the license was denied; outbound traffic stops, phases stay.

    INGESTION_SOURCES_RESOLVED:
      region: ingestion
      from: [DISCOVER]
      to: FETCH
      inputs: Sources
      effect: resolve_sources
      aliases: [SOURCES_RESOLVED]
      why: It is known what will be fetched.
    INGESTION_FETCHED:
      region: ingestion
      from: [FETCH]
      to: VALIDATE
      inputs: Content
      effect: record_candidate
      aliases: [BYTES_OK]
      why: The bytes are here and have one hash.
    INGESTION_VALIDATED:
      region: ingestion
      from: [VALIDATE]
      to: INDEX
      guards: [content_clear]
      inputs: Validation
      effect: record_validation
      aliases: [SCHEMA_OK]
      why: The content is well formed and no policy finding stands against it.
    INGESTION_REJECTED:
      region: policy
      from: [CLEAR]
      to: QUARANTINED
      asks: {ingestion: [VALIDATE]}
      by: [proposer:ingestion, operator]
      guards: [breach_grave]
      inputs: Breach
      effect: quarantine
      aliases: [POLICY_VIOLATION]
      why: Validation found what policy forbids; ingestion stays where it is until policy speaks.
    INGESTION_INDEXED:
      region: ingestion
      from: [INDEX]
      to: READY
      guards: [content_hash_matches]
      inputs: Content
      effect: pin_version
      aliases: [CORPUS_BUILT]
      why: The index of exactly the fetched content is the new pinned version.
    INGESTION_FAILED:
      region: ingestion
      from: [FETCH, VALIDATE, INDEX]
      to: DISCOVER
      inputs: Reason
      effect: record_failure
      why: A step failed; ingestion begins again with the error on record.
    INGESTION_REINDEX_REQUESTED:
      region: ingestion
      from: [READY]
      to: FETCH
      asks: {execution: [IDLE, PLAN]}
      inputs: Reindex
      effect: request_reindex
      why: A new version is built beside the pinned one, never under a running plan.
    INGESTION_INDEX_ROLLED_BACK:
      region: ingestion
      from: [DISCOVER, FETCH, VALIDATE, INDEX, READY]
      to: READY
      asks: {execution: [IDLE, PLAN]}
      guards: [previous_version_exists]
      inputs: Reason
      effect: roll_back_index
      aliases: [ROLLBACK_INDEX]
      why: "Compensation: back to the version before, or to the pinned one when a build was under way."

    COUNCIL_PROFILES_LOADED:
      region: council
      from: [PLAN_ROLES, ELECT]
      to: ELECT
      by: [proposer, operator, node]
      guards: [electorate_valid]
      inputs: Profiles
      effect: begin_election
      aliases: [PROFILES_LOADED]
      why: Roles, electorate and threshold are fixed before anyone claims or votes.
    COUNCIL_ROLE_CLAIMED:
      region: council
      from: [ELECT]
      to: ELECT
      by: [agent, operator]
      guards: [role_open, agent_welcome]
      inputs: RoleClaim
      entry: claims.role
      unseen: true
      effect: claim_role
      why: An agent asks for one open role.
    COUNCIL_ROLE_RELEASED:
      region: council
      from: [ELECT]
      to: ELECT
      by: [agent, operator]
      guards: [claim_owner_or_operator]
      inputs: RoleName
      entry: claims.role
      unseen: true
      effect: free_role
      why: The claimant or an operator opens the role again.
    COUNCIL_QUORUM_CERT:
      region: council
      from: [ELECT]
      to: TOOLING_SYNC
      by: [proposer, operator, node]
      guards: [quorum_certificate]
      inputs: QuorumCertificate
      effect: seat_members
      aliases: [QUORUM_CERT, COUNCIL_ELECT_COMPLETE]
      why: The council exists only once a quorum has signed this exact member set.
    COUNCIL_TOOLING_SYNCED:
      region: council
      from: [TOOLING_SYNC, READY]
      to: READY
      guards: [tools_green_or_unused_v2]
      inputs: Tools
      effect: pin_tools
      aliases: [MCP_GREEN]
      why: Every tool that the council uses answers with the pinned version, for the content named.
    COUNCIL_MEMBER_EJECTED:
      region: council
      from: [TOOLING_SYNC, READY]
      to: ELECT
      guards: [member_named, operator_or_quorum]
      inputs: Ejection
      effect: unseat_member
      aliases: [EJECT]
      why: "Compensation: one seat is vacated and filled by a new election."
    COUNCIL_REELECTION_CALLED:
      region: council
      from: [ELECT, TOOLING_SYNC, READY]
      to: ELECT
      guards: [operator_or_quorum]
      inputs: Reelection
      effect: clear_council
      aliases: [RE_ELECT]
      why: "Compensation: the whole council is elected anew."

    ENVIRONMENT_CAPACITY_ALLOCATED:
      region: environment
      from: [ALLOCATE]
      to: PROVISION
      guards: [capacity_available]
      inputs: Allocation
      effect: allocate
      aliases: [CAPACITY_OK]
      why: What is needed is within quota and free.
    ENVIRONMENT_EFFECT_REQUESTED:
      region: environment
      from: [PROVISION]
      to: PROVISION
      guards: [saga_step_next]
      inputs: AssetStep
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: "The saga's next step is written down before anything happens outside."
    ENVIRONMENT_EFFECT_CONFIRMED:
      region: environment
      from: [PROVISION]
      to: PROVISION
      by: [proposer, operator, node]
      guards: [saga_step_next]
      inputs: AssetReceipt
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: The receiver's receipt for the requested effect.
    ENVIRONMENT_EFFECT_REVERT_REQUESTED:
      region: environment
      from: [PROVISION, DEGRADED]
      to: {PROVISION: PROVISION, DEGRADED: DEGRADED}
      guards: [saga_step_next]
      inputs: AssetStep
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: An asset is taken back; also one whose confirmation never came.
    ENVIRONMENT_EFFECT_REVERTED:
      region: environment
      from: [PROVISION, DEGRADED]
      to: {PROVISION: PROVISION, DEGRADED: DEGRADED}
      by: [proposer, operator, node]
      guards: [saga_step_next]
      inputs: AssetReceipt
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: "The receiver's receipt that the asset is gone."
    ENVIRONMENT_PROVISIONED:
      region: environment
      from: [PROVISION]
      to: HEALTHCHECK
      guards: [all_assets_present]
      inputs: EnvironmentBuilt
      effect: record_environment
      aliases: [INSTALLED]
      why: Every allocated asset is confirmed.
    ENVIRONMENT_HEALTHY:
      region: environment
      from: [ALLOCATE, HEALTHCHECK, DEGRADED, READY]
      to: READY
      by: [node, proposer, operator]
      guards: [in_service_or_operator, no_fault_reported, assets_present_or_unneeded_v2]
      inputs: Content
      effect: return_to_service
      aliases: [GREEN]
      why: The environment is green for the content named, and no operator holds it out of service.
    ENVIRONMENT_DEGRADED:
      region: environment
      from: [HEALTHCHECK, READY, DEGRADED]
      to: DEGRADED
      by: [node, proposer, operator]
      guards: [unhealthy_or_operator]
      inputs: Reason
      effect: take_out_of_service
      aliases: [AMBER]
      why: The environment is not green, or an operator takes it out of service until an operator puts it back.
    ENVIRONMENT_DEPROVISIONED:
      region: environment
      from: [PROVISION, DEGRADED]
      to: ALLOCATE
      asks: {execution: [IDLE, PLAN]}
      guards: [all_assets_reverted]
      inputs: Reason
      effect: remove_environment
      aliases: [DEPROVISION]
      why: "Compensation: everything was taken back; allocation begins again."

    EXECUTION_BEGUN:
      region: lifecycle
      from: [PROJECT_LIFECYCLE]
      to: EXECUTION
      also: {execution: PLAN}
      guards: [regions_ready, hashes_match]
      inputs: Agreement
      effect: begin_execution
      window: plan
      aliases: [ALL_READY]
      why: All three lifecycle regions are ready for one and the same content.
    EXECUTION_PLAN_LOCKED:
      region: execution
      from: [PLAN]
      to: WORK
      guards: [regions_ready, hashes_match]
      inputs: PlanLock
      effect: lock_plan
      window: plan
      aliases: [PLAN_LOCKED]
      why: The plan is pinned to the hashes it was made on.
    EXECUTION_PLAN_CHANGED:
      region: execution
      from: [WORK, REVIEW, REVERB]
      to: PLAN
      by: [operator]
      inputs: Reason
      effect: drop_plan
      why: The way out when pins no longer hold; an operator decides.
    EXECUTION_TASK_CLAIMED:
      region: execution
      from: [WORK]
      to: WORK
      by: [agent, operator]
      guards: [pins_hold, task_open, agent_seated]
      inputs: TaskName
      entry: tasks.task
      unseen: true
      effect: claim_task
      window: work
      why: A council member takes one open task, for as long as the plan grants.
    EXECUTION_TASK_COMPLETED:
      region: execution
      from: [WORK]
      to: WORK
      by: [agent, operator]
      guards: [pins_hold, task_owner]
      inputs: TaskResult
      entry: tasks.task
      unseen: true
      effect: complete_task
      window: work
      aliases: [EXECUTION_TASK_COMPLETE]
      why: The owner points to the evidence of what was done.
    EXECUTION_TASK_RELEASED:
      region: execution
      from: [WORK]
      to: WORK
      by: [agent, node, operator]
      guards: [task_owner_expired_or_operator]
      inputs: TaskName
      entry: tasks.task
      unseen: true
      effect: release_task
      why: The owner gives the task back, its claim ran out, or an operator frees it.
    EXECUTION_REVIEW_OPENED:
      region: execution
      from: [WORK]
      to: REVIEW
      guards: [pins_hold, tasks_done_or_deadline]
      inputs: Nothing
      effect: open_review
      window: review
      aliases: [BEAT_REVIEW_GATE]
      why: The work is done or its time is over, and the beat allows review.
    EXECUTION_APPROVAL_RECORDED:
      region: execution
      from: [REVIEW]
      to: REVIEW
      by: [agent, operator]
      guards: [pins_hold, tasks_named, reviewer_v2, not_own_work]
      inputs: Approval
      entry: tasks.tasks
      effect: record_approval
      window: review
      why: "A member's verdict on named tasks; the last word counts."
    EXECUTION_REVIEW_REJECTED:
      region: execution
      from: [REVIEW]
      to: WORK
      by: [proposer, agent, operator]
      guards: [pins_hold, rejections_threshold_v2]
      inputs: Nothing
      effect: reopen_rejected_v2
      window: review
      why: Enough members rejected; those tasks are open again with the reasons kept.
    EXECUTION_APPROVED:
      region: execution
      from: [REVIEW]
      to: REVERB
      guards: [pins_hold, approvals_threshold_v2]
      inputs: Nothing
      effect: accept_work
      window: reverb
      aliases: [APPROVALS_THRESHOLD]
      why: Every task has its approvals and the window has ended.
    EXECUTION_SUBMITTED:
      region: execution
      from: [REVERB]
      to: REVERB
      by: [agent, proposer, operator]
      guards: [pins_hold, artifact_hashes]
      inputs: Artifacts
      effect: record_submission
      window: reverb
      why: What was made leaves for curation, named by hash.
    EXECUTION_NEXT_WINDOW:
      region: execution
      from: [REVERB]
      to: PLAN
      guards: [new_window]
      inputs: Nothing
      effect: next_window
      aliases: [NEXT_WINDOW]
      why: The loop closes; planning begins in a window that was not worked in.

    TASKS_ADDED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, agent, operator]
      guards: [tasks_fit_v2, follow_ups_allowed]
      inputs: PlannedTasks
      unseen: true
      logged: [tasks.id]
      effect: add_tasks_v2
      why: New tasks are on the board; agents may take them at once.
    TASK_EDITED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_unbegun]
      inputs: TaskText
      entry: entries.task
      unseen: true
      logged: [task]
      effect: edit_task
      why: The task is described anew, while nobody has it.
    TASKS_REVISED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [revisions_fit]
      inputs: Revisions
      unseen: true
      logged: [tasks.id]
      effect: revise_tasks
      why: Tasks follow their plan. Work that has begun is neither reworded nor dropped.
    TASKS_CONFIGURED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: BoardRules
      unseen: true
      effect: set_task_rules_v2
      why: An operator says where accepted work goes, what checks it, and how many must approve.
    TASK_RULES_CHANGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: RuleChanges
      unseen: true
      effect: change_task_rules
      why: An operator sets the setup command, protected paths, caches, the limit on follow-up tasks or shared answers.
    TASK_CLAIMED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_ready, agents_unpaused, budget_left]
      inputs: TaskClaim
      entry: entries.task
      unseen: true
      logged: [task, agent]
      effect: take_task_v2
      why: One agent takes one open task; nobody else has it. The agents are not paused, and no budget is spent.
    TASK_RENEWED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held]
      inputs: Heartbeat
      entry: entries.task
      unseen: true
      logged: [task]
      effect: extend_claim_v2
      why: The agent is still at work, and says what it has used so far.
    TASK_DONE:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held, attempt_current, messages_read, proposal_fits]
      inputs: TaskSubmission
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: finish_task_v2
      why: The work exists as a commit, or has an address.
    TASK_RETURNED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, node, operator]
      guards: [task_returnable, attempt_current]
      inputs: AttemptEnd
      entry: entries.task
      unseen: true
      logged: [task, outcome, cause, failed]
      effect: return_task_v2
      why: An attempt has ended without a submission, or its claim has ended. Only a failure costs the task a try.
    TASK_ATTEMPT_RECORDED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [attempt_past]
      inputs: PastAttempt
      entry: entries.task
      unseen: true
      logged: [task, role, outcome]
      effect: record_attempt
      why: An agent reports a review, or an attempt whose claim had already ended. The task keeps its state.
    TASK_ANSWERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [question_asked]
      inputs: TaskAnswer
      entry: entries.task
      unseen: true
      logged: [task]
      effect: answer_question
      why: A person answers an agent's question. The task is open again, and the next attempt gets the answer.
    TASK_JUDGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [verdict_awaited, judged_by_another, judged_by_no_author, plan_fits]
      inputs: SignedVerdict
      entry: entries.task
      unseen: true
      logged: [task, verdict]
      effect: judge_task_v3
      why: Somebody who wrote no part of the work has looked at it.
    TASK_DELAYED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_accepted]
      inputs: TaskDelay
      logged: [task]
      effect: delay_merge
      why: Accepted work has to wait for its merge, and everybody can see why.
    TASK_MERGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_accepted, check_passed]
      inputs: CheckedMerge
      entry: entries.task
      unseen: true
      logged: [task, merged, check]
      effect: record_merge_v2
      why: The accepted commit is part of the target branch. It counts as checked if a check that it passed is named.
    TASK_REOPENED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_reopenable]
      inputs: TaskSetback
      entry: entries.task
      unseen: true
      logged: [task, failed, conflict, fails_with]
      effect: reopen_task_v2
      why: The merge or its check failed, or a person wants it done again.
    TASK_DROPPED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_unfinished]
      inputs: TaskReturn
      entry: entries.task
      unseen: true
      logged: [task]
      effect: drop_task_v2
      why: The task is not wanted any more.
    TASK_STOPPED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [task_stoppable]
      inputs: TaskStop
      entry: entries.task
      unseen: true
      logged: [task]
      effect: stop_task
      why: A person takes the task from its agent. It waits until they open it again, and that costs no try.
    TASK_MESSAGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_takes_messages]
      inputs: NewMessage
      entry: entries.task
      unseen: true
      logged: [task]
      effect: add_message
      why: A person tells something to the agent that works on the task, and to every later one.
    TASK_REQUEST_MADE:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held]
      inputs: NewRequest
      entry: entries.task
      unseen: true
      logged: [task, kind]
      effect: record_request
      why: A running agent asks for a permission or an answer, and keeps its claim while it waits.
    TASK_REQUEST_ANSWERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [request_open]
      inputs: RequestAnswer
      entry: entries.task
      unseen: true
      logged: [task, attempt, number]
      effect: answer_request
      why: A person answers the request of a running agent.
    BUDGETS_SET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: BudgetChanges
      unseen: true
      effect: set_budgets
      why: An operator says how many tokens, or how much money, each task and each day may use.
    AGENTS_PAUSED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: PauseRequest
      unseen: true
      logged: [now]
      effect: pause_agents
      why: No attempt begins until the agents are resumed. Verdicts and merges go on.
    AGENTS_RESUMED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: Nothing
      unseen: true
      effect: resume_agents
      why: Agents may take tasks again.
    AGENTS_PRESENT:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      inputs: Presence
      unseen: true
      logged: [kind, role, size]
      effect: record_presence
      why: A pool of agents says that it is there, or leaves. Others can then leave a task to it.
    CHECK_STARTED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      inputs: CheckStart
      unseen: true
      logged: [purpose, tasks]
      effect: start_check
      why: A merger begins a check, and everybody can see what the merge queue waits for.
    CHECK_FINISHED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [check_current]
      inputs: CheckReport
      unseen: true
      logged: [purpose, submissions.task, outcome, duration_ms, output]
      effect: record_check
      why: The project's check has passed or failed on a tree.
    TARGET_MOVED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [target_unchanged]
      inputs: TargetMove
      unseen: true
      logged: [branch, commit, foreign]
      effect: record_target
      why: The target branch has a new commit. If it later loses merged work, a merger restores it.
    TARGET_RESET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [target_unchanged]
      inputs: TargetReset
      unseen: true
      logged: [branch, commit, discarded, tasks, drop]
      effect: reset_target
      why: A person moves the target back. The merged tasks that it loses are opened again or dropped.
    TASK_DELIVERY_SET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [delivery_settable]
      inputs: DeliveryRule
      unseen: true
      logged: [forge, reopens]
      effect: set_delivery
      why: Accepted work is delivered as pull requests from now on, or merged by SWOOSH again. Every merger obeys this.
    TASK_DELIVERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [pull_request_current]
      inputs: PullRequestReport
      entry: entries.task
      unseen: true
      logged: [task, number, commit, closed]
      effect: record_pull_request
      why: A pull request has the task's submission, or has been closed. The task keeps its state.
    TASK_CHANGES_REQUESTED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_accepted, events_unhandled]
      inputs: ChangeRequest
      entry: entries.task
      unseen: true
      logged: [task, by]
      effect: request_changes
      why: A review or a failed check at the forge rejects the submission. The next attempt gets what was said.
    TASK_DECLINED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_unfinished, pull_request_open, events_unhandled]
      inputs: PullRequestClosure
      entry: entries.task
      unseen: true
      logged: [task, number]
      effect: decline_task
      why: A person has closed the task's pull request. The task waits until somebody retries it, and that costs no try.
    TASK_MERGED_AT_FORGE:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [pull_request_open]
      inputs: PullRequestMerge
      entry: entries.task
      unseen: true
      logged: [task, number, merged]
      effect: record_forge_merge
      why: A person has merged the task's pull request, although the task had been opened again or dropped since.
    TASK_STEERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [events_unhandled, steering_possible]
      inputs: Steering
      entry: entries.task
      unseen: true
      logged: [task, action, by]
      effect: steer_task
      why: A person with rights at the forge answers a question, sends a message, or retries or drops the task.

    EXECUTION_QUORUM_LOST:
      region: recovery
      from: [STEADY]
      to: RECOVERY
      asks: {lifecycle: [EXECUTION]}
      by: [node, proposer, operator]
      guards: [elected_council_below_quorum]
      inputs: Nothing
      effect: enter_recovery
      aliases: [QUORUM_LOST]
      why: Too few members of an elected council are present to decide anything; execution holds its phase.
    CONTROL_RECOVERED:
      region: recovery
      from: [RECOVERY]
      to: STEADY
      by: [node, proposer, operator]
      guards: [quorate_or_formed]
      inputs: Nothing
      effect: leave_recovery
      why: A majority of the seated members is present again.
    CONTROL_PAUSED:
      region: pause
      from: [RUNNING]
      to: PAUSED
      by: [operator]
      inputs: Reason
      effect: record_pause
      why: "An operator's hold; every phase stays."
    CONTROL_RESUMED:
      region: pause
      from: [PAUSED]
      to: RUNNING
      by: [operator]
      inputs: Reason
      effect: record_pause
      why: The hold is lifted.

    POLICY_BREACHED:
      region: policy
      from: [CLEAR]
      to: QUARANTINED
      by: [node, provider:policy]
      guards: [breach_grave]
      inputs: Breach
      effect: quarantine
      why: A scan found what policy forbids, in a request or in content.
    POLICY_QUARANTINE_RELEASED:
      region: policy
      from: [QUARANTINED]
      to: CLEAR
      by: [policy]
      guards: [findings_named]
      inputs: Release
      effect: release_findings
      aliases: [TRANSITION_QUARANTINE_RELEASE]
      why: A person with the policy key has looked at every finding and names them.
    POLICY_UPDATED:
      region: policy
      from: [CLEAR, QUARANTINED]
      to: {choice: policy_verdict, of: [CLEAR, QUARANTINED]}
      by: [policy]
      inputs: PolicyUpdate
      unseen: true
      effect: apply_policy_v2
      why: A new policy decides anew about the findings on record.
    POLICY_BLOCK_CONFIRMED:
      region: lifecycle
      from: [BOOT, PROJECT_LIFECYCLE, EXECUTION]
      to: TERMINATED
      asks: {policy: [QUARANTINED]}
      by: [policy]
      guards: [not_default]
      inputs: Reason
      effect: close_project
      aliases: [CONFIRMED_BLOCK]
      why: The breach is real; the project ends.

# Commands: proposals on the reserved project @cluster, under the same rules.
cluster:
  regions:
    identities: {initial: OPEN, phases: [OPEN]}
    flags: {initial: OPEN, phases: [OPEN]}
    settings: {initial: OPEN, phases: [OPEN]}
    members: {initial: OPEN, phases: [OPEN]}
    chart: {initial: OPEN, phases: [OPEN]}
    ledgers: {initial: OPEN, phases: [OPEN]}
    rollout: {initial: OPEN, phases: [OPEN]}

  transitions:
    IDENTITY_ADDED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [identity_sound, admin_remains]
      inputs: NewIdentity
      effect: add_identity
      why: An admin lets a key sign.
    IDENTITY_REVOKED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [identity_known, admin_remains]
      inputs: IdentityName
      effect: revoke_identity_v2
      why: A key loses every right at this log position, as do an invited key's agents; their facts, claims and votes count in no later decision.
    INVITATION_ISSUED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [key_new, name_free]
      inputs: Invitation
      unseen: true
      logged: [name, roles, project]
      effect: issue_invitation
      why: An admin lets whoever has the invitation register one key, with these roles in one project.
    INVITATION_ACCEPTED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [invitation]
      guards: [invitation_open, key_new]
      inputs: InvitedKey
      unseen: true
      logged: [principal]
      effect: accept_invitation
      why: Whoever was invited registers a key of their own, and the invitation is used up.
    AGENT_REGISTERED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [registrar]
      guards: [agent_fits, key_new]
      inputs: AgentKey
      unseen: true
      logged: [name]
      effect: register_agent
      why: An invited key lets one of its agents sign in its project.
    FLAG_SET:
      region: flags
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [flag_sound, rollout_goes_on]
      inputs: FlagValue
      effect: set_flag
      why: A route or a bypass changes at one log position on every node.
    CLOCK_ACCEPTED:
      region: flags
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [clocks_meet_later]
      inputs: ClockAcceptance
      effect: accept_clocks
      why: After all clocks were wrong, an admin lets the log's time run slower until real time has caught up.
    SETTING_SET:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [setting_sound]
      inputs: SettingValue
      effect: set_setting
      why: A number the reducer judges by changes at one log position on every node.
    MEMBER_REJOINED:
      region: members
      from: [OPEN]
      to: OPEN
      by: [admin, node]
      guards: [member_may_rejoin]
      inputs: Rejoin
      effect: rejoin_member
      why: A replaced or wiped node is accepted with its new incarnation.
    CHART_ACTIVATED:
      region: chart
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [chart_supported]
      inputs: Activation
      effect: activate_chart
      why: From the next entry on, another chart judges.
    LEDGER_PRUNED:
      region: ledgers
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [horizon_sound]
      inputs: Pruning
      effect: prune_ledger
      why: "An admin gives up exactly-once answers for a project's oldest keys."
    ROLLOUT_HALTED:
      region: rollout
      from: [OPEN]
      to: OPEN
      by: [admin, node]
      inputs: StopSign
      effect: halt_rollout
      why: A stop sign was seen; the rollout freezes and never resumes by itself.
    ROLLOUT_PLANNED:
      region: rollout
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [plan_is_new]
      inputs: RolloutPlan
      effect: follow_plan
      why: An admin signs when parts may be switched and what halts the rollout; only a new plan ends a halt.
