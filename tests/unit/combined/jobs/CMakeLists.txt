# Tests jobs (VMs that are deleted automatically): the state machine's rules, the leader's TTL timers, the node's
# reports and the CLI commands.
blixard_test(jobs_test LINK blixard_state blixard_consensus blixard_vm blixard_cli)
