# `swoosh init DIRECTORY --for kubernetes` writes this chart's input, and DIRECTORY/apply installs it.
# The objects have fixed names, which are in the members' addresses, so a namespace holds one cluster.
apiVersion: v2
name: swoosh
description: A SWOOSH cluster with its helper and nightly backups
version: 1.0.0
kubeVersion: ">=1.29.0-0"
