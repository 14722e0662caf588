# Clients use the service `swoosh`, which sends each connection to a node that is ready.
apiVersion: v1
kind: Service
metadata: {name: swoosh}
spec:
  selector: {app.kubernetes.io/name: swoosh}
  ports: [{name: http, port: 8080, targetPort: http}]
---
# Gives each node the DNS name by which the other nodes reach it, even before it is ready.
apiVersion: v1
kind: Service
metadata: {name: swoosh-members}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: swoosh}
  ports:
    - {name: http, port: 8080, targetPort: http}
    - {name: members, port: 8180, targetPort: members}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: swoosh}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: http}] # open to everybody; add `from` to allow only your clients
    - from: &members [{podSelector: {matchLabels: {app.kubernetes.io/name: swoosh}}}]
      ports: [{port: members}]
  egress:
    - to: *members
      ports: [{port: members}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    # Add a rule for every outside system that swoosh.toml names, including a collector of traces.
