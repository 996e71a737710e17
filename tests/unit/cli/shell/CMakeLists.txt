blixard_test(shell_test LINK blixard_shell)
