// guard_test_helper guard DIR [--no-lease]: a guard, as the program of a node is one.
#include "runtime/guard/process/guard.hpp"

int main(int argc, char** argv) { return blixard::vm::guard_main(argc - 2, argv + 2); }
