# The check of a snapshot gets no processor time, and an ordered snapshot waited for it (late snapshot).
seed: 1
seconds: 8.0
http: {}
steps:
- {at: 0.1, do: busy, to: n0, seconds: 7.5}
- {at: 2.5, do: move, to: c1, seconds: 0.0, with: {project: p0}}
- {at: 3.5, do: snapshot, to: n0}
