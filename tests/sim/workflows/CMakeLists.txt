# The simulation of workflows, see faults_test.cpp.
blixard_test(workflows_test LINK blixard_consensus blixard_state blixard_raft blixard_storage)
