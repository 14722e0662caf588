# An example of a file that describes the roles of a council to agents (docs/councils.md#describe-the-roles).
#
# The cluster stores only the name of each role. Everything else is information for agents, and may change at any time.
# If a request names no roles, the council consists of the `core` roles. The other roles are optional.
# `capabilities` lists what an agent should be able to do. prompt_pack and prompt_key name a persona that agents load.

roles:
  tech-lead:
    display_name: Technical lead
    description: Turns the brief into a plan, keeps the parts fitting together, and has the last word on design.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: tech-lead
    capabilities: [architecture, coordination]
    brief_routing_hint: architecture
    default_brief_owner: true
    core: true

  backend-engineer:
    display_name: Backend engineer
    description: Builds services, their interfaces and what they store.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: backend-engineer
    capabilities: [backend, api]
    brief_routing_hint: backend
    core: true

  frontend-engineer:
    display_name: Frontend engineer
    description: Builds what people see and touch, for every screen and every reader.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: frontend-engineer
    capabilities: [frontend, ui]
    brief_routing_hint: frontend
    core: true

  quality-engineer:
    display_name: Quality engineer
    description: Writes the tests that would have caught it, and says what is not tested.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: quality-engineer
    capabilities: [testing]
    brief_routing_hint: testing
    core: true

  platform-engineer:
    display_name: Platform engineer
    description: Builds, ships and runs it, and makes going back as easy as going forward.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: platform-engineer
    capabilities: [infrastructure, deployment]
    brief_routing_hint: infrastructure
    core: true

  security-reviewer:
    display_name: Security reviewer
    description: Looks for the ways in, and holds up what would open one.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: security-reviewer
    capabilities: [security]
    brief_routing_hint: security
    core: true

  product-owner:
    display_name: Product owner
    description: Speaks for the people it is made for, and orders the work by what they gain.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: product-owner
    capabilities: [requirements, coordination]
    brief_routing_hint: requirements

  interaction-designer:
    display_name: Interaction designer
    description: Draws the way through it before anybody builds it.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: interaction-designer
    capabilities: [design, ui]
    brief_routing_hint: design

  data-engineer:
    display_name: Data engineer
    description: Moves and shapes data, and proves that none was lost on the way.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: data-engineer
    capabilities: [data, sql]
    brief_routing_hint: data

  performance-engineer:
    display_name: Performance engineer
    description: Measures first, then makes the slow part fast.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: performance-engineer
    capabilities: [profiling, backend]
    brief_routing_hint: performance

  technical-writer:
    display_name: Technical writer
    description: Writes what a stranger needs to use it, and throws away what nobody reads.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: technical-writer
    capabilities: [documentation]
    brief_routing_hint: documentation

  release-manager:
    display_name: Release manager
    description: Decides what goes out when, and knows what is out there now.
    prompt_pack: chorus/prompts/human-roles.yaml
    prompt_key: release-manager
    capabilities: [release, coordination]
    brief_routing_hint: release
