// Usage: guard_test_helper guard DIR [--no-lease]. Runs a guard, as the node's executable does.
#include "runtime/guard/process/guard.hpp"

int main(int argc, char** argv) { return blixard::vm::guard_main(argc - 2, argv + 2); }
