# The statechart. Every region, phase, transition, gate and time class of SWOOSH is declared here and nowhere else.
# Guards, effects and inputs are named here and defined in swoosh/regions/ (or in swoosh/guards.py if regions share
# them). `bind` refuses to start if this file and the code disagree.
#
# The keys of a transition:
#   region   the region that it belongs to, and whose epoch it advances
#   from     the phases in which it is allowed
#   to       the phase that it enters
#   also     the phases that other regions enter
#   asks     the phases that other regions must be in
#   guards   the conditions that must hold; all are evaluated, in this order
#   inputs   the type of its inputs
#   about    its subject, which adds the input `seen` and the guard subject_unchanged (swoosh/subjects.py)
#   report   true if it also takes the input `report`, which is stored beside the state (swoosh/reports.py)
#   effect   the function that changes the state, apart from the phase
#   entry    COLLECTION.INPUT, if it concerns only the entries that this input names and not its whole region
#   unseen   true if its guards check all that matters, so that the caller need not have read the current state
#   logged   the inputs that its record shows, never free text; LIST.MEMBER means that member of each item
#   by       the roles that may sign it (default: proposer, operator; `proposer` = proposer:<region> or proposer:*)
#   window   its time class, which adds the guard window_open
#   aliases  other names by which callers may propose it
#   creates  true for the one transition that is allowed for a project which does not exist yet
#   erases   true for the one transition whose effect may replace every region, with its phase
#   why      what it does, for the manual and `swoosh transitions`; not part of the statechart's hash

machine: SWOOSH
version: "13"

# How the statechart is drawn. A box with `region` contains that region's phases.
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
  RESULTS: {region: results}
  POLICY: {region: policy}
  RETENTION: {region: retention}
  TERMINATED: {final: true}

# Checked in this order, before phases and guards. A gate is closed while any listed region is in a listed phase.
# The transitions in `except` pass it, and those in `except_if` if one of their conditions holds (swoosh/gate_conditions.py).
gates:
  - name: terminated
    closed_while: {lifecycle: [TERMINATED]}
    blocks: [meta, lifecycle, boot, ingestion, council, environment, execution, tasks, license, pause, recovery, policy]
    except: [TASKS_REMOVED, LEASES_EXPIRED]
    code: TERMINATED
  - name: quarantined
    closed_while: {policy: [QUARANTINED]}
    blocks: [lifecycle, ingestion, council, environment, execution, tasks]
    except: &pass_a_hold
      [POLICY_BLOCK_CONFIRMED, PROJECT_CLOSED, ENVIRONMENT_EFFECT_CONFIRMED, ENVIRONMENT_EFFECT_REVERT_REQUESTED,
       ENVIRONMENT_EFFECT_REVERTED, TASKS_REMOVED, TASK_STOPPED, AGENTS_PAUSED, TASK_HELD, TASK_ATTEMPT_RECORDED,
       TASK_STEERED, BRIEF_CRITERION_UNMET, EXECUTION_PLAN_CHANGED, RUNNERS_ENABLED, RUNNER_REPORTED, LEASES_EXPIRED]
    except_if: &may_pass_a_hold
      COUNCIL_ROLE_RELEASED: [operator_signs, agent_signs]
      COUNCIL_MEMBER_EJECTED: [operator_signs]
      ENVIRONMENT_DEGRADED: [operator_signs]
      EXECUTION_TASK_RELEASED: [operator_signs, owner_signs]
      EXECUTION_APPROVAL_RECORDED: [operator_rejects]
      TASK_RETURNED: [operator_signs, owner_signs]
      TASK_JUDGED: [operator_rejects]
      BRIEF_STEERED: [person_objects]
      TASK_REOPENED: [operator_takes_back, forge_reports]
      TASK_DROPPED: [operator_signs, forge_reports]
      TASKS_REVISED: [operator_drops]
      TASKS_CONFIGURED: [review_tightens]
      TASK_RULES_CHANGED: [protection_tightens]
      BUDGETS_SET: [budgets_tighten]
      TASKS_ADDED: [forge_reports]
      REPOSITORY_IDENTIFIED: [forge_reports]
      TASK_EDITED: [forge_reports, task_follows_issue]
    code: QUARANTINED
  - name: paused
    closed_while: {pause: [PAUSED], license: [EXPIRED]}
    blocks: [lifecycle, ingestion, council, environment, execution, tasks]
    except: *pass_a_hold
    except_if: *may_pass_a_hold
    code: PAUSED
  - name: recovering
    closed_while: {recovery: [RECOVERY]}
    blocks: [execution]
    except: [EXECUTION_PLAN_CHANGED, EXECUTION_SUBMISSION_RECEIVED]
    code: RECOVERING
  - name: unlicensed
    closed_while: {lifecycle: [BOOT]}
    blocks: [ingestion, council, environment, execution, tasks]
    except: [TASKS_REMOVED, RUNNERS_ENABLED]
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
    results: {initial: OPEN, phases: [OPEN]}
    license: {initial: NONE, phases: [NONE, ACTIVE, GRACE, EXPIRED]}
    pause: {initial: RUNNING, phases: [RUNNING, PAUSED]}
    recovery: {initial: STEADY, phases: [STEADY, RECOVERY]}
    policy: {initial: CLEAR, phases: [CLEAR, QUARANTINED]}
    retention: {initial: OPEN, phases: [OPEN, ERASED], final: [ERASED]}

  transitions:
    PROJECT_CREATED:
      region: meta
      creates: true
      from: [ABSENT]
      to: CREATED
      by: [proposer:any, operator, node, admin]
      inputs: NewProject
      effect: create_project
      why: Creates a project, with its brief (what it is for), its repository and the roles that it needs.
    PROJECT_CLOSED:
      region: lifecycle
      from: [BOOT, PROJECT_LIFECYCLE, EXECUTION]
      to: TERMINATED
      by: [operator]
      guards: [not_default, sagas_at_rest]
      inputs: Reason
      effect: close_project
      why: An operator ends a project for good. Its resources are not removed, so run `swoosh worker provision --teardown` first.

    BOOT_CONFIGURED:
      region: boot
      from: [UNINITIALIZED]
      to: LICENSE_CHECK
      by: [node, proposer, operator]
      guards: [chart_matches]
      inputs: Configuration
      effect: configure
      aliases: [CONFIG_OK]
      why: Configures the project for the statechart that this cluster runs. The license check comes next.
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
      why: The license authority has reported an active license, so the project may begin. No other step leads from BOOT to work.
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
      why: An operator ends a project that never ran, because its license was denied. A denial alone does not end a project.

    LICENSE_RENEWED:
      region: license
      from: [ACTIVE, GRACE, EXPIRED]
      to: ACTIVE
      by: [node, proposer, operator]
      guards: [license_active, license_newer]
      inputs: Nothing
      effect: renew_license
      why: A newer active license replaces the current one. All other regions keep their phases.
    LICENSE_GRACE:
      region: license
      from: [ACTIVE]
      to: GRACE
      by: [node, proposer, operator]
      guards: [license_unavailable]
      inputs: Nothing
      effect: begin_grace
      why: The license authority cannot be reached, or limits our requests. Work continues for a grace period.
    LICENSE_EXPIRED:
      region: license
      from: [ACTIVE, GRACE]
      to: EXPIRED
      by: [node, proposer, operator]
      guards: [grace_over_or_denied]
      inputs: Nothing
      effect: expire_license
      why: The grace period is over, or the license was denied. Work and outbound traffic stop, and other regions keep their phases.

    INGESTION_SOURCES_RESOLVED:
      region: ingestion
      from: [DISCOVER]
      to: FETCH
      inputs: Sources
      effect: resolve_sources
      aliases: [SOURCES_RESOLVED]
      why: Records the sources from which the project's content will be fetched.
    INGESTION_FETCHED:
      region: ingestion
      from: [FETCH]
      to: VALIDATE
      inputs: Content
      effect: record_candidate
      aliases: [BYTES_OK]
      why: The content has been fetched. Its hash is recorded as the candidate for the next version.
    INGESTION_VALIDATED:
      region: ingestion
      from: [VALIDATE]
      to: INDEX
      guards: [content_clear]
      inputs: Validation
      effect: record_validation
      aliases: [SCHEMA_OK]
      why: The fetched content is well formed, and does not violate the policy.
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
      why: Validation found something that the policy forbids. The project is quarantined, and ingestion keeps its phase.
    INGESTION_INDEXED:
      region: ingestion
      from: [INDEX]
      to: READY
      guards: [content_hash_matches]
      inputs: Content
      effect: pin_version
      aliases: [CORPUS_BUILT]
      why: The fetched content has been indexed, and becomes the pinned version, which the project works on.
    INGESTION_FAILED:
      region: ingestion
      from: [FETCH, VALIDATE, INDEX]
      to: DISCOVER
      inputs: Reason
      effect: record_failure
      why: Fetching, validating or indexing failed. The error is recorded, and ingestion starts again.
    INGESTION_REINDEX_REQUESTED:
      region: ingestion
      from: [READY]
      to: FETCH
      asks: {execution: [IDLE, PLAN]}
      inputs: Reindex
      effect: request_reindex
      why: Starts to build a new version of the content, while the pinned one stays readable. Not allowed while a plan is running.
    INGESTION_INDEX_ROLLED_BACK:
      region: ingestion
      from: [DISCOVER, FETCH, VALIDATE, INDEX, READY]
      to: READY
      asks: {execution: [IDLE, PLAN]}
      guards: [previous_version_exists]
      inputs: Reason
      effect: roll_back_index
      aliases: [ROLLBACK_INDEX]
      why: Returns to the previous version of the content. If a new version is being built, cancels that and keeps the pinned one.

    COUNCIL_PROFILES_LOADED:
      region: council
      from: [PLAN_ROLES, ELECT]
      to: ELECT
      by: [proposer, operator, node]
      guards: [electorate_valid]
      inputs: Profiles
      report: true
      effect: begin_election
      aliases: [PROFILES_LOADED]
      why: Begins an election by fixing the roles to fill, the electors, and the number of votes needed.
    COUNCIL_ROLE_CLAIMED:
      region: council
      from: [ELECT]
      to: ELECT
      by: [agent, operator]
      guards: [role_open, role_not_vacated_again, agent_welcome, claimant_has_key]
      inputs: RoleClaim
      entry: claims.role
      unseen: true
      effect: claim_role
      why: An agent claims one open role in the council.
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
      why: The agent that claimed a role, or an operator, makes the role open again.
    COUNCIL_QUORUM_CERT:
      region: council
      from: [ELECT]
      to: TOOLING_SYNC
      by: [proposer, operator, node]
      guards: [quorum_certificate]
      inputs: QuorumCertificate
      effect: seat_members
      aliases: [QUORUM_CERT, COUNCIL_ELECT_COMPLETE]
      why: A quorum of the electors has voted for exactly these members, who now form the council.
    COUNCIL_TOOLING_SYNCED:
      region: council
      from: [TOOLING_SYNC, READY]
      to: READY
      guards: [tools_green, tools_pinned_or_unneeded]
      inputs: Tools
      effect: pin_tools
      aliases: [MCP_GREEN]
      why: Every tool that the council uses is reachable and has its pinned version. The council is ready for the named content.
    COUNCIL_MEMBER_EJECTED:
      region: council
      from: [TOOLING_SYNC, READY]
      to: ELECT
      guards: [member_named, operator_or_quorum]
      inputs: Ejection
      effect: unseat_member
      aliases: [EJECT]
      why: Removes one member from the council. A new election fills that role.
    COUNCIL_REELECTION_CALLED:
      region: council
      from: [ELECT, TOOLING_SYNC, READY]
      to: ELECT
      guards: [operator_or_quorum]
      inputs: ReelectionCall
      effect: clear_council
      aliases: [RE_ELECT]
      why: Removes all members from the council, and begins a new election.
    COUNCIL_BOARD_SET:
      region: council
      from: [PLAN_ROLES, ELECT, TOOLING_SYNC, READY]
      to: {PLAN_ROLES: PLAN_ROLES, ELECT: ELECT, TOOLING_SYNC: TOOLING_SYNC, READY: READY}
      asks: {execution: [IDLE, PLAN]}
      by: [operator, proposer]
      guards: [board_choice_sound]
      inputs: BoardChoice
      unseen: true
      logged: [on_board, brief_owner]
      effect: set_board_rule
      why: An operator lets the council work on the board, or undoes that. It also sets the brief's owner and the deadlines.
    COUNCIL_SEAT_CLAIMED:
      region: council
      from: [TOOLING_SYNC, READY]
      to: ELECT
      by: [agent]
      guards: [seat_vacant, agent_welcome, claimant_has_key]
      inputs: SeatClaim
      unseen: true
      logged: [role, agent]
      effect: claim_seat
      why: An agent claims the seat of an absent member, or an open one, in a council on the board. An election confirms that.

    ENVIRONMENT_CAPACITY_ALLOCATED:
      region: environment
      from: [ALLOCATE]
      to: PROVISION
      guards: [capacity_available]
      inputs: Allocation
      effect: allocate
      aliases: [CAPACITY_OK]
      why: Records the project's assets, if they fit its quota and the free capacity that was last reported. It reserves nothing.
    ENVIRONMENT_EFFECT_REQUESTED:
      region: environment
      from: [PROVISION]
      to: PROVISION
      guards: [saga_step_next]
      inputs: AssetStep
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: Records the request to create an asset (a resource in an outside system), before that system is asked for it.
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
      why: Records the outside system's confirmation that it has created the requested asset.
    ENVIRONMENT_EFFECT_REVERT_REQUESTED:
      region: environment
      from: [PROVISION, DEGRADED]
      to: {PROVISION: PROVISION, DEGRADED: DEGRADED}
      guards: [saga_step_next]
      inputs: AssetStep
      entry: assets.asset
      unseen: true
      effect: saga_step
      why: Records the request to remove an asset. This is also allowed if its creation was never confirmed.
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
      why: Records the outside system's confirmation that it has removed the asset.
    ENVIRONMENT_PROVISIONED:
      region: environment
      from: [PROVISION]
      to: HEALTHCHECK
      guards: [all_assets_present]
      inputs: EnvironmentBuilt
      effect: record_environment
      aliases: [INSTALLED]
      why: All allocated assets have been created. The health check comes next.
    ENVIRONMENT_HEALTHY:
      region: environment
      from: [ALLOCATE, HEALTHCHECK, DEGRADED, READY]
      to: READY
      by: [node, proposer, operator]
      guards: [in_service_or_operator, no_fault_reported, assets_present_or_unneeded]
      inputs: Content
      effect: return_to_service
      aliases: [GREEN]
      why: The environment is healthy, and ready for the named content. If an operator took it out of service, an operator must sign.
    ENVIRONMENT_TRIAL_RECORDED:
      region: environment
      from: [ALLOCATE, PROVISION, HEALTHCHECK, READY, DEGRADED]
      to: {ALLOCATE: ALLOCATE, PROVISION: PROVISION, HEALTHCHECK: HEALTHCHECK, READY: READY, DEGRADED: DEGRADED}
      guards: [setup_current]
      inputs: TrialReport
      unseen: true
      logged: [passed]
      effect: record_trial
      why: Records whether the board's setup command works. A council on the board locks no plan until it has passed.
    ENVIRONMENT_DEGRADED:
      region: environment
      from: [HEALTHCHECK, READY, DEGRADED]
      to: DEGRADED
      by: [node, proposer, operator]
      guards: [unhealthy_or_operator]
      inputs: Reason
      effect: take_out_of_service
      aliases: [AMBER]
      why: The environment is unhealthy, or an operator takes it out of service. In the second case, only an operator can put it back.
    ENVIRONMENT_DEPROVISIONED:
      region: environment
      from: [PROVISION, DEGRADED]
      to: ALLOCATE
      asks: {execution: [IDLE, PLAN]}
      guards: [all_assets_reverted, withdrawal_respected]
      inputs: Reason
      effect: remove_environment
      aliases: [DEPROVISION]
      why: All assets have been removed, so allocation can start again.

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
      why: Ingestion, council and environment are all READY for the same version of the content, so planning begins.
    EXECUTION_PLAN_LOCKED:
      region: execution
      from: [PLAN]
      to: WORK
      also: {results: OPEN}
      guards: [plan_has_own_tasks, regions_ready, hashes_match]
      inputs: PlanLock
      effect: lock_plan
      window: plan
      aliases: [PLAN_LOCKED]
      why: Fixes the plan and starts the work. The plan is valid only for the current content, council members and environment.
    EXECUTION_PLAN_CHANGED:
      region: execution
      from: [WORK, REVIEW, REVERB]
      to: PLAN
      also: {results: OPEN}
      by: [operator]
      inputs: Reason
      effect: drop_plan
      why: An operator discards the plan and returns to planning, for example because the council or the environment has changed.
    EXECUTION_TASK_CLAIMED:
      region: execution
      from: [WORK]
      to: WORK
      by: [agent, operator]
      guards: [pins_hold, task_open, agent_seated, agents_unpaused]
      inputs: TaskName
      entry: tasks.task
      unseen: true
      effect: claim_task
      window: work
      why: A council member claims one open task of the plan, for the time that the plan allows.
    EXECUTION_TASK_COMPLETED:
      region: execution
      from: [WORK, REVIEW]
      to: {WORK: WORK, REVIEW: REVIEW}
      by: [agent, operator]
      guards: [pins_hold, task_owner]
      inputs: TaskResult
      report: true
      entry: tasks.task
      unseen: true
      effect: complete_task
      aliases: [EXECUTION_TASK_COMPLETE]
      why: The task's owner reports that it is done, and says where the evidence is. This is accepted in any window.
    EXECUTION_TASK_COMPLETED_LATE:
      region: execution
      from: [WORK, REVIEW]
      to: {WORK: WORK, REVIEW: REVIEW}
      by: [agent]
      guards: [pins_hold, task_owned_last, agent_seated]
      inputs: TaskResult
      report: true
      entry: tasks.task
      unseen: true
      effect: complete_task
      why: A member whose claim was released reports that the task is done. That counts if nobody has claimed it since, or in place of a repeat of rejected work.
    EXECUTION_TASK_RELEASED:
      region: execution
      from: [WORK, REVIEW]
      to: {WORK: WORK, REVIEW: REVIEW}
      by: [agent, node, operator]
      guards: [task_owner_expired_or_operator]
      inputs: TaskName
      report: true
      entry: tasks.task
      unseen: true
      effect: release_task
      why: Makes a claimed task open again, because its owner gives it back, the claim has expired, or an operator says so.
    EXECUTION_REVIEW_OPENED:
      region: execution
      from: [WORK]
      to: REVIEW
      guards: [plan_has_own_tasks, pins_hold, tasks_done_or_deadline]
      inputs: Nothing
      effect: open_review
      window: review
      aliases: [BEAT_REVIEW_GATE]
      why: Begins the review, once all tasks are done or the plan's deadline has passed.
    EXECUTION_APPROVAL_RECORDED:
      region: execution
      from: [REVIEW]
      to: REVIEW
      by: [agent, operator]
      guards: [pins_hold, tasks_named, reviewer, not_own_work]
      inputs: Approval
      report: true
      entry: tasks.tasks
      effect: record_approval
      window: review
      why: A member or an operator approves or rejects the named tasks, which replaces their earlier verdict. An operator decides alone.
    EXECUTION_REVIEW_REJECTED:
      region: execution
      from: [REVIEW]
      to: WORK
      by: [proposer, agent, operator]
      guards: [plan_has_own_tasks, pins_hold, rejections_threshold]
      inputs: Nothing
      effect: reopen_rejected
      window: review
      why: An operator or enough members have rejected some tasks. Those tasks are open again, and the reasons are kept.
    EXECUTION_APPROVED:
      region: execution
      from: [REVIEW]
      to: REVERB
      guards: [plan_has_own_tasks, pins_hold, approvals_threshold]
      inputs: Nothing
      effect: accept_work
      window: reverb
      aliases: [APPROVALS_THRESHOLD]
      why: Every task has the approvals that it needs, so the work is accepted and its results can be submitted.
    EXECUTION_SUBMITTED:
      region: execution
      from: [REVERB]
      to: REVERB
      by: [agent, proposer, operator]
      guards: [plan_has_own_tasks, pins_hold, artifact_hashes]
      inputs: Artifacts
      report: true
      unseen: true
      effect: record_submission
      window: reverb
      why: Submits the plan's results for curation. Each artifact is identified by its hash.
    EXECUTION_SUBMISSION_RECEIVED:
      region: execution
      from: [IDLE, PLAN, WORK, REVIEW, REVERB]
      to: {IDLE: IDLE, PLAN: PLAN, WORK: WORK, REVIEW: REVIEW, REVERB: REVERB}
      by: [agent]
      guards: [plan_has_own_tasks, role_held, submission_new]
      inputs: MemberResult
      report: true
      unseen: true
      effect: keep_member_submission
      why: Keeps a member's result, in any phase and window. It is reviewed as a finished task of the running or the next plan.
    EXECUTION_SUBMISSION_FORWARDED:
      region: execution
      from: [REVERB]
      to: REVERB
      by: [node, proposer, operator]
      guards: [submission_accepted]
      inputs: Nothing
      effect: forward_member_submission
      window: reverb
      why: The leader submits a member's result for curation, in that member's name, once it has passed the review.
    EXECUTION_NEXT_WINDOW:
      region: execution
      from: [REVERB]
      to: PLAN
      also: {results: OPEN}
      guards: [plan_has_own_tasks, new_window, submissions_forwarded]
      inputs: Nothing
      effect: next_window
      aliases: [NEXT_WINDOW]
      why: Ends the cycle, and keeps its tasks as results. The next one begins with planning, in a new time window.
    CYCLE_PLAN_LOCKED:
      region: execution
      from: [PLAN]
      to: WORK
      guards: [council_on_board, regions_ready, hashes_match, setup_passed, tasks_plannable]
      inputs: CyclePlan
      unseen: true
      logged: [cycle, tasks]
      effect: lock_cycle_plan
      window: plan
      why: A council on the board locks the tasks that can begin, and all that are running or submitted. Members may now claim them.
    CYCLE_REVIEW_OPENED:
      region: execution
      from: [WORK]
      to: REVIEW
      guards: [council_on_board, pins_hold, work_over]
      inputs: Nothing
      unseen: true
      effect: open_cycle_review
      window: review
      why: No planned task is running or can be claimed, the phase holds up other work, or the deadline has passed. Running attempts go on.
    CYCLE_WORK_ACCEPTED:
      region: execution
      from: [REVIEW]
      to: REVERB
      also: {tasks: OPEN}
      guards: [council_on_board, pins_hold, review_over, work_approved]
      inputs: AcceptedWork
      unseen: true
      logged: [submissions.task]
      effect: accept_cycle_work
      window: reverb
      why: Accepts the approved submissions, which are then merged or become pull requests. No other step accepts a council's work.
    CYCLE_SUBMITTED:
      region: execution
      from: [REVERB]
      to: REVERB
      guards: [council_on_board, merges_over, work_to_submit]
      inputs: Nothing
      unseen: true
      effect: submit_cycle_work
      window: reverb
      why: Submits the cycle's commits and pull requests for curation.
    CYCLE_ENDED:
      region: execution
      from: [REVERB]
      to: PLAN
      also: {results: OPEN}
      guards: [council_on_board, new_window, merges_over, work_submitted]
      inputs: Nothing
      unseen: true
      effect: complete_cycle
      why: Ends the cycle in a new time window, and records what it has delivered. Unfinished tasks join a later plan.
    CYCLE_INTERRUPTED:
      region: execution
      from: [WORK, REVIEW]
      to: PLAN
      also: {results: OPEN}
      guards: [council_on_board, members_replaced]
      inputs: Nothing
      unseen: true
      effect: interrupt_cycle
      why: Ends the cycle early, because a replacement was seated. Its tasks join the next plan with their work.
    RESULTS_REMOVED:
      region: results
      from: [OPEN]
      to: OPEN
      by: [node]
      guards: [results_expired]
      inputs: OldResults
      entry: entries.tasks
      logged: [tasks, archived]
      effect: remove_results
      why: The leader removes a council's finished tasks, with their results, once they are older than the retention period.

    TASKS_ADDED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, agent, operator]
      guards: [tasks_fit, follow_ups_allowed, acceptance_from_operator, outside_plans_reviewed, named_brief_exists]
      inputs: NewTasks
      unseen: true
      logged: [tasks.id]
      effect: add_tasks
      why: Adds tasks to the board. Agents may claim each one as soon as the tasks that it depends on are finished.
    TASK_EDITED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, task_unbegun, accepted_brief_unedited]
      inputs: EditedTask
      about: revision
      entry: entries.task
      unseen: true
      logged: [task]
      effect: edit_task
      why: Changes the description of a task that nobody is working on or has done.
    TASK_ISSUE_CHANGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, issue_change_fits]
      inputs: IssueChange
      entry: entries.task
      logged: [task, action]
      effect: apply_issue_change
      why: Applies the changes of an issue that is ingested again, and records its new version.
    TASKS_REVISED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, revisions_fit, accepted_brief_unedited, acceptance_from_operator]
      inputs: Revisions
      about: revision
      unseen: true
      logged: [tasks.id]
      effect: revise_tasks
      why: Updates tasks to match a changed plan. Tasks on which work has begun are neither reworded nor dropped.
    TASKS_CONFIGURED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: BoardSettings
      unseen: true
      effect: set_task_rules
      why: An operator sets the branch for accepted work, the check that it must pass, and the number of approvals that it needs.
    TASK_BRANCHES_SET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [base_unset]
      inputs: BoardBranches
      unseen: true
      logged: [base, target]
      effect: set_branches
      why: Sets the branches of a board that has none, such as that of a project which a webhook has created.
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
      guards: [task_ready, agents_unpaused, budget_left, council_allows_claim]
      inputs: TaskClaim
      entry: entries.task
      unseen: true
      logged: [task, agent]
      effect: take_task
      why: An agent claims an open task, which no other agent can then claim. Refused while agents are paused or a budget is spent.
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
      effect: extend_claim
      why: The agent's heartbeat. It extends the claim, and reports the usage so far.
    TASK_SENT_BACK:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held, another_try_left]
      inputs: FailedTry
      entry: entries.task
      unseen: true
      logged: [task]
      effect: count_failed_try
      why: The work has failed the check or its acceptance command before the review. That counts as a failed attempt, and the same agent continues.
    TASK_DONE:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held, attempt_current, messages_read, proposal_fits]
      inputs: TaskSubmission
      report: true
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: finish_task
      why: The agent submits its work, as a commit or as a link to the result.
    TASK_DONE_LATE:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent]
      guards: [signed_for_caller, task_held_last, board_without_council]
      inputs: TaskWork
      report: true
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: finish_task_late
      why: A caller of WHOOSH's routes submits its work after its claim has ended, if nobody has claimed the task since. It may replace a repeat of rejected work.
    TASK_RETURNED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, node, operator]
      guards: [task_kept, task_returnable, attempt_current]
      inputs: AttemptEnd
      about: attempt
      report: true
      entry: entries.task
      unseen: true
      logged: [task, outcome, cause, failed]
      effect: return_task
      why: An attempt has ended without a submission, or its claim has expired. Only a failure counts toward the task's retry limit.
    TASK_ATTEMPT_RECORDED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_kept, attempt_past]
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
      guards: [task_kept, question_asked]
      inputs: TaskAnswer
      about: question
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
      guards: [verdict_awaited, judged_by_another, judged_by_no_author, plan_fits, judge_seated]
      inputs: TaskVerdict
      about: submission
      report: true
      entry: entries.task
      unseen: true
      logged: [task, verdict]
      effect: judge_task
      why: A reviewer approves or rejects the submission. Except for operators, nobody may judge work that they wrote part of.
    TASK_HELD:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, agent, registrar, operator]
      guards: [hold_needed]
      inputs: SubmissionHold
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: hold_submission
      why: The rules or an approver's key have changed since the submission, so it needs another approval. That is no failed attempt.
    TASK_PUSH_ALLOWED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [task_kept, push_awaited]
      inputs: UnpushedCommit
      about: submission
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: allow_push
      why: An operator lets a withheld submission be pushed to the shared remote. That does not approve it.
    TASK_PUSHED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, registrar, operator]
      guards: [push_awaited, push_permitted]
      inputs: PushedCommit
      entry: entries.task
      unseen: true
      logged: [task, commit]
      effect: record_push
      why: A submission that was only on its agent's machine has been pushed to the shared remote.
    TASK_PUSH_FAILED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, registrar, operator]
      guards: [push_awaited, push_permitted]
      inputs: FailedPush
      entry: entries.task
      unseen: true
      logged: [task, failed]
      effect: record_failed_push
      why: The remote refuses a submission that waits for its push. If the work is the cause, the task is open again.
    TASK_DELAYED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, task_accepted]
      inputs: TaskDelay
      unseen: true
      logged: [task]
      effect: delay_merge
      why: Records why an accepted task cannot be merged yet, so that everybody can see the reason.
    TASK_MERGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_accepted, check_passed]
      inputs: TaskMerge
      entry: entries.task
      unseen: true
      logged: [task, merged, check]
      effect: record_merge
      why: The accepted commit has been merged into the target branch. It counts as checked if the step names a check that it passed.
    TASK_REOPENED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, task_reopenable]
      inputs: TaskReopening
      about: attempt
      entry: entries.task
      unseen: true
      logged: [task, failed, conflict, fails_with]
      effect: reopen_task
      why: Makes a task open again, because its merge or check failed, or because a person wants it done again.
    TASK_DROPPED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, task_unfinished]
      inputs: TaskReturn
      about: attempt
      entry: entries.task
      unseen: true
      logged: [task]
      effect: drop_task
      why: Drops a task that is no longer wanted.
    TASK_STOPPED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [task_kept, task_stoppable]
      inputs: TaskStop
      about: attempt
      entry: entries.task
      unseen: true
      logged: [task]
      effect: stop_task
      why: A person stops the work on a task. The task waits until somebody retries it. That does not count as a failed attempt.
    TASK_MESSAGED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, task_takes_messages]
      inputs: NewMessage
      entry: entries.task
      unseen: true
      logged: [task]
      effect: add_message
      why: A person sends a message to the agent that works on the task. Later attempts get the message too.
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
      about: question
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
      about: budgets
      unseen: true
      effect: set_budgets
      why: An operator limits the tokens or the money that each task, and each day, may use.
    AGENTS_PAUSED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: PauseRequest
      unseen: true
      logged: [now]
      effect: pause_agents
      why: No new attempt begins until the agents are resumed. Verdicts and merges continue.
    AGENTS_RESUMED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      inputs: Nothing
      about: pause
      unseen: true
      effect: resume_agents
      why: Ends the pause, so that agents may claim tasks again. Agents that have paused after an error try again at once.
    AGENTS_PRESENT:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      inputs: Presence
      unseen: true
      logged: [kind, role, size]
      effect: record_presence
      why: A pool of agents announces that it is running, or that it stops. Other pools can then leave suitable tasks to it.
    RUNNERS_ENABLED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [admin]
      inputs: Nothing
      unseen: true
      effect: enable_runners
      why: An admin gives the project to runners. The helper then leaves it alone, unless its option `--project` names it.
    RUNNER_REPORTED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [runners_enabled]
      inputs: RunnerReport
      unseen: true
      logged: [active, ready]
      effect: record_runner
      why: A runner renews its lease, takes over from one that is gone, or reports what keeps it from working.
    LEASES_EXPIRED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [node, proposer, operator]
      guards: [heartbeat_overdue]
      inputs: Nothing
      unseen: true
      effect: end_expired_leases
      why: Ends the leases of the runners and pools whose heartbeats have stopped. The leader proposes it by itself.
    CHECK_STARTED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      inputs: CheckStart
      unseen: true
      logged: [purpose, tasks]
      effect: start_check
      why: A merger has started a check. This shows everybody what the merge queue is waiting for.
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
      why: Records whether the project's check passed or failed, and on which git tree.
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
      why: Records the new commit of the target branch. If the branch later loses merged work, a merger restores that work.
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
      why: A person moves the target branch back. The merged tasks that it loses are opened again or dropped.
    BASE_FOLLOWED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [following_unchanged]
      inputs: FollowedCommit
      unseen: true
      logged: [branch, commit]
      effect: follow_base
      why: A merger records the user's newest commit before it brings that into the target, so that a later rewrite is noticed.
    WORK_LOCATED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [following_unchanged]
      inputs: WorkLocations
      unseen: true
      effect: locate_work
      why: A merger has found merged work in other commits, such as the user's squash.
    TARGET_REBUILD_REQUESTED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [following_unchanged]
      inputs: RebuildRequest
      unseen: true
      effect: request_rebuild
      why: A person wants the target rebuilt on their branch, and says what becomes of work that may have been removed.
    TARGET_REBUILT:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [target_unchanged, following_unchanged]
      inputs: TargetRebuild
      unseen: true
      logged: [branch, commit, base]
      effect: rebuild_target
      why: The user's branch was rewritten. The target is now that branch, plus the work that they have not taken.
    MERGE_WARNING_RAISED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      inputs: WarningReport
      unseen: true
      logged: [code, task]
      effect: record_warning
      why: Records something that a merger wants people to know, such as that their newest commits are left out of the target.
    MERGE_WARNING_CLEARED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      inputs: WarningKey
      unseen: true
      logged: [code, task]
      effect: clear_warning
      why: A merger has found that the cause of a warning is gone.
    TASK_DELIVERY_SET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [delivery_settable]
      inputs: DeliveryRule
      unseen: true
      logged: [forge, reopens, stacks]
      effect: set_delivery
      why: Sets whether accepted work is delivered as pull requests or merged by SWOOSH. The setting applies to every merger.
    REPOSITORY_IDENTIFIED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [same_repository]
      inputs: RepositoryAtForge
      unseen: true
      logged: [id]
      effect: record_repository
      why: Records the forge's id and the address of the project's repository, so that a new name changes nothing.
    TASK_DELIVERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, pull_request_current]
      inputs: PullRequestReport
      entry: entries.task
      unseen: true
      logged: [task, number, commit, closed]
      effect: record_pull_request
      why: Records the pull request that contains the task's submission, or that it was closed. The task keeps its state.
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
      why: A review or a failed check at the forge rejects the submission. The next attempt gets that feedback.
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
      why: A person has closed the task's pull request. The task waits until somebody retries it. That does not count as a failed attempt.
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
    TASK_MERGE_MISSED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [pull_request_open]
      inputs: PullRequestClosure
      entry: entries.task
      unseen: true
      logged: [task, number]
      effect: record_missed_merge
      why: The forge has merged the task's pull request, but the base branch lacks its change. The task waits for a person.
    TASK_STEERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [task_kept, events_unhandled, steering_possible]
      inputs: Steering
      about: question
      entry: entries.task
      unseen: true
      logged: [task, action, by]
      effect: steer_task
      why: A person with rights at the forge answers a question, sends a message, or retries or drops the task.
    BRIEF_ADDED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [brief_fits, listed_tasks_fit]
      inputs: NewBrief
      unseen: true
      logged: [task]
      effect: add_brief
      why: Gives a council a design brief, as a goal on the board.
    BRIEF_REVISED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [proposer:execution, operator]
      guards: [brief_revisable]
      inputs: BriefText
      entry: entries.task
      unseen: true
      logged: [task]
      effect: revise_brief
      why: The brief was edited. Its tasks that have not begun wait until a plan for the new revision is accepted.
    BRIEF_PLANNED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held, attempt_current, messages_read, brief_plan_fits]
      inputs: BriefPlan
      entry: entries.task
      unseen: true
      logged: [task, revision]
      effect: plan_brief
      why: The planner proposes criteria and tasks for a brief. A person accepts them with TASK_JUDGED.
    BRIEF_VERIFIED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [agent, operator]
      guards: [task_held, attempt_current, messages_read, verification_current, verification_complete]
      inputs: BriefVerification
      entry: entries.task
      unseen: true
      logged: [task, revision, commit]
      effect: record_verification
      why: A member reports which criteria of the brief the merged commit meets. What is unmet is planned again.
    BRIEF_CRITERION_UNMET:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [criterion_verified]
      inputs: UnmetCriterion
      about: verification
      entry: entries.task
      unseen: true
      logged: [task, criterion]
      effect: mark_criterion_unmet
      why: A person finds a criterion unmet, whatever the verifier has said. It is planned again.
    BRIEF_STEERED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [operator]
      guards: [events_unhandled, brief_verdict_possible]
      inputs: BriefSteering
      about: verification
      entry: entries.task
      unseen: true
      logged: [task, verdict, subject, by]
      effect: steer_brief
      why: A person with rights at the forge accepts or rejects the plan for a brief, or finds a criterion unmet.
    TASKS_REMOVED:
      region: tasks
      from: [OPEN]
      to: OPEN
      by: [node]
      guards: [tasks_expired]
      inputs: OldTasks
      entry: entries.tasks
      logged: [tasks, archived]
      effect: remove_tasks
      why: Tasks that have been finished for the retention period lose their texts. Their ids, outcomes and commits stay.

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
      why: Fewer than a majority of an elected council's members are present. Execution is put on hold, and keeps its phase.
    CONTROL_RECOVERED:
      region: recovery
      from: [RECOVERY]
      to: STEADY
      by: [node, proposer, operator]
      guards: [quorate_or_formed]
      inputs: Nothing
      effect: leave_recovery
      why: A majority of the council's members is present again, so execution continues.
    CONTROL_PAUSED:
      region: pause
      from: [RUNNING]
      to: PAUSED
      by: [operator]
      inputs: Reason
      effect: record_pause
      why: An operator puts the whole project on hold. All other regions keep their phases.
    CONTROL_RESUMED:
      region: pause
      from: [PAUSED]
      to: RUNNING
      by: [operator]
      inputs: Reason
      effect: record_pause
      why: An operator ends the pause, and the project continues where it was.

    POLICY_BREACHED:
      region: policy
      from: [CLEAR, QUARANTINED]
      to: QUARANTINED
      by: [node, provider:policy]
      guards: [breach_grave]
      inputs: Breach
      effect: quarantine
      why: A scan found something that the policy forbids, in a request or in content. It begins a quarantine, or adds to one.
    POLICY_FINDINGS_ADDED:
      region: policy
      from: [QUARANTINED]
      to: QUARANTINED
      by: [proposer:ingestion, operator]
      inputs: ScanFindings
      effect: add_further_findings
      why: The scan of the content found more than one proposal can list. One release then covers them all.
    POLICY_FINDINGS_APPROVED:
      region: policy
      from: [CLEAR]
      to: CLEAR
      by: [proposer:ingestion, operator]
      guards: [approved_by_policy_signer]
      inputs: ApprovedFindings
      logged: [task]
      effect: release_approved_findings
      why: A person who may release a quarantine has approved the work that added these findings, so they cause none.
    POLICY_QUARANTINE_RELEASED:
      region: policy
      from: [QUARANTINED]
      to: {choice: release_verdict, of: [CLEAR, QUARANTINED]}
      by: [policy]
      guards: [findings_named]
      inputs: QuarantineRelease
      effect: release_findings
      aliases: [TRANSITION_QUARANTINE_RELEASE]
      why: A person with the role `policy` lifts the quarantine. They must list every finding, to show that they have seen them all.
    POLICY_UPDATED:
      region: policy
      from: [CLEAR, QUARANTINED]
      to: {choice: policy_verdict, of: [CLEAR, QUARANTINED]}
      by: [policy]
      inputs: PolicyUpdate
      unseen: true
      effect: apply_policy
      why: Judges the recorded findings again under a new policy. The quarantine ends if that policy allows them all.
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
      why: A person with the role `policy` confirms the violation, which ends the project for good.

    RETENTION_SET:
      region: retention
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [period_sound]
      inputs: ProjectPeriod
      unseen: true
      logged: [period_ms, archive, follow_cluster]
      effect: set_retention
      why: An admin says for how long this project's records, idempotency keys and finished tasks stay on the nodes.
    RECORDS_REMOVED:
      region: retention
      from: [OPEN]
      to: OPEN
      by: [node]
      guards: [records_expired]
      inputs: LastRemoved
      unseen: true
      logged: [seq, record_hash, archived]
      effect: remove_records
      why: Removes the oldest records from the nodes, with their idempotency keys. Checks of the chain now start with the hashes that this step names.
    PROJECT_ERASED:
      region: retention
      erases: true
      from: [OPEN, ERASED]
      to: ERASED
      by: [admin]
      guards: [project_closed]
      inputs: Nothing
      unseen: true
      effect: erase_project
      why: An admin erases a closed project's state and all its earlier records. Its id stays reserved. Each node then deletes its older copies.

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
      guards: [identity_sound, admin_remains, identity_changeable]
      inputs: NewIdentity
      logged: [principal]
      effect: add_identity
      why: An admin registers a public key, with its name and roles, or changes those of a known key.
    IDENTITY_REVOKED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [identity_known, admin_remains]
      inputs: IdentityName
      effect: revoke_identity
      why: An admin revokes a key, with its own agents and its unused invitations. Their facts, claims and votes no longer count.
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
      why: An admin creates an invitation. Whoever has it can register one key, with the given roles in one project.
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
      why: The invited person or machine registers a key of their own, which uses up the invitation.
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
      why: A key that joined by invitation registers the key of one of its agents, for the same project.
    ADMIN_AGENT_REGISTERED:
      region: identities
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [only_agent_roles, key_new]
      inputs: NewIdentity
      unseen: true
      logged: [principal]
      effect: register_admin_agent
      why: An admin registers the key of an agent on their own machine, which is revoked together with the admin's key.
    FLAG_SET:
      region: flags
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [flag_sound, rollout_goes_on]
      inputs: FlagValue
      effect: set_flag
      why: An admin sets a flag of the rollout from WHOOSH (a route or the bypass). All nodes apply it at the same log entry.
    CLOCK_ACCEPTED:
      region: flags
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [clocks_meet_later]
      inputs: ClockAcceptance
      effect: accept_clocks
      why: An admin accepts that all clocks were ahead. The log's time then runs slower until real time has caught up.
    SETTING_SET:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [setting_sound]
      inputs: SettingValue
      effect: set_setting
      why: An admin changes a setting of the whole cluster. All nodes apply it at the same log entry.
    CLUSTER_RETENTION_SET:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [period_sound]
      inputs: Period
      unseen: true
      logged: [period_ms, archive]
      effect: set_cluster_retention
      why: An admin sets the retention period of all projects that have none of their own. The records of the cluster itself always stay.
    TIME_GAPS_ACCEPTED:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin]
      inputs: TimeGaps
      unseen: true
      effect: accept_time_gaps
      why: An admin confirms that time has really passed while no leader ran. It then counts toward the age of records.
    BACKUP_FINISHED:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin, backup]
      inputs: BackupReport
      unseen: true
      logged: [index]
      effect: record_backup
      why: Reports that a backup is stored and verified. The cluster's status and its alert count the backup's age from here.
    BACKUP_FAILED:
      region: settings
      from: [OPEN]
      to: OPEN
      by: [admin, backup]
      inputs: BackupFailure
      unseen: true
      effect: record_failed_backup
      why: Reports why a backup has failed. The cluster's status shows that until the next one finishes.
    MEMBER_REJOINED:
      region: members
      from: [OPEN]
      to: OPEN
      by: [admin, node]
      guards: [member_may_rejoin]
      inputs: Rejoin
      effect: rejoin_member
      why: Accepts a node back into the cluster with a new store, after its disk was replaced or wiped.
    MEMBER_CHANGE_BEGUN:
      region: members
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [next_members_sound]
      inputs: NextMembers
      logged: [members]
      effect: begin_member_change
      why: An admin names the next set of members. Its new nodes begin to catch up, without a vote.
    MEMBER_CHANGE_CANCELLED:
      region: members
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [change_unsealed]
      inputs: ChangeName
      effect: cancel_member_change
      why: An admin cancels a change of members that is not sealed.
    MEMBER_CHANGE_SEALED:
      region: members
      from: [OPEN]
      to: OPEN
      also: {identities: OPEN}
      by: [admin]
      guards: [change_unsealed, seal_sound]
      inputs: Seal
      effect: seal_member_change
      why: The last step of the old members. The next members take over, new nodes' keys are registered, and removed nodes' keys are revoked.
    MEMBER_CHANGE_FINISHED:
      region: members
      from: [OPEN]
      to: OPEN
      by: [admin, node]
      guards: [change_sealed]
      inputs: ChangeName
      effect: finish_member_change
      why: The new members record that they have taken over. Removed nodes may be stopped.
    CHART_ACTIVATED:
      region: chart
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [chart_supported]
      inputs: Activation
      effect: activate_chart
      why: An admin switches the cluster to another version of the statechart, which applies from the next log entry on.
    LEDGER_PRUNED:
      region: ledgers
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [horizon_sound]
      inputs: Pruning
      effect: prune_ledger
      why: An admin makes a project forget its oldest idempotency keys. A retry with one of them no longer gets its earlier result.
    ROLLOUT_HALTED:
      region: rollout
      from: [OPEN]
      to: OPEN
      by: [admin, node]
      inputs: StopSign
      effect: halt_rollout
      why: Halts the rollout from WHOOSH, because one of its stop conditions was met. It never resumes by itself.
    ROLLOUT_PLANNED:
      region: rollout
      from: [OPEN]
      to: OPEN
      by: [admin]
      guards: [plan_is_new]
      inputs: RolloutPlan
      effect: follow_plan
      why: An admin sets the plan of the rollout, which says when parts may be switched and what halts it. Only a new plan ends a halt.
