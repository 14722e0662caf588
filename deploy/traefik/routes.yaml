# Traefik 3.7 in front of a SWOOSH cluster, for its file provider. Enter your nodes, add your Host(…) to all rules, and
# list Traefik's own address in the nodes' http.trusted_proxies. See docs/deploy.md#use-your-own-load-balancer.
http:
  routers:
    swoosh:
      rule: PathPrefix(`/`)
      middlewares: [swoosh-headers, swoosh-retry]
      service: swoosh
    swoosh-whoosh:
      rule: (PathPrefix(`/api/v1/`) || PathPrefix(`/webhooks/`) || Path(`/command`) || Path(`/admin/health/details`))
      middlewares: [swoosh-headers, swoosh-retry]
      service: swoosh-whoosh
    swoosh-backup:  # the node first reads its whole snapshot, which takes longer than swoosh-ready allows
      rule: Path(`/admin/backup`)
      middlewares: [swoosh-headers]
      service: swoosh-running

  middlewares:
    swoosh-headers:  # Traefik cannot write the time into this header, and a caller's must not pass for Traefik's
      headers: {customRequestHeaders: {X-Request-Start: ""}}
    # This repeats only requests that Traefik has not sent. Do not add `status`: a node's refusal of the second try
    # would then say "not applied", although the first try may succeed.
    swoosh-retry:
      retry: {attempts: 3, retryNonIdempotentMethod: true}

  services:
    swoosh:  # while no node is ready, any running node can say what is wrong
      failover: {service: swoosh-ready, fallback: swoosh-running}
    swoosh-ready:
      loadBalancer:
        servers: &nodes
          - url: http://127.0.0.1:8101
          - url: http://127.0.0.1:8102
          - url: http://127.0.0.1:8103
        healthCheck: {path: /health/ready, interval: 500ms, timeout: 1s}
        serversTransport: swoosh
    swoosh-whoosh:  # nodes in front of a WHOOSH get five minutes
      failover: {service: swoosh-standalone, fallback: swoosh-patient}
    swoosh-standalone:
      loadBalancer:
        servers: *nodes
        healthCheck: {path: /health/standalone, interval: 500ms, timeout: 1s}
        serversTransport: swoosh
    swoosh-patient:
      failover: {service: swoosh-patient-ready, fallback: swoosh-running}
    swoosh-patient-ready:
      loadBalancer:
        servers: *nodes
        healthCheck: {path: /health/ready, interval: 500ms, timeout: 1s}
        serversTransport: swoosh-patient
    swoosh-running:
      loadBalancer:
        servers: *nodes
        healthCheck: {path: /health/live, interval: 500ms, timeout: 2s}

  serversTransports:
    swoosh:  # a node sends its own 503 after 10 s
      forwardingTimeouts: {dialTimeout: 1s, responseHeaderTimeout: 12s}
    swoosh-patient:
      forwardingTimeouts: {dialTimeout: 1s, responseHeaderTimeout: 5m}
