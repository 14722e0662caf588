"""Measures what callers notice while disks, links or processors are slow but working, beside etcd."""
