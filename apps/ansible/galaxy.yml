# Describes the collection to ansible-galaxy.
namespace: blixard
name: cluster
version: 0.2.0
description: Applies stacks and runs commands in a Blixard cluster, and lists its VMs as an inventory
authors: [the authors of Blixard]
readme: README.md
