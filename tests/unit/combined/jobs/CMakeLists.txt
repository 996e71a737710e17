# VMs that go by themselves: the state's rules, the leader's count, a node's report, the commands.
blixard_test(jobs_test LINK blixard_state blixard_consensus blixard_vm blixard_cli)
