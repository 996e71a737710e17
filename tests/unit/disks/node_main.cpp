// Runs a remote node in a separate process, so that tests can kill or suspend it.
//
// Usage: disks_test_node DATA_DIR PORT. Prints the port that it listens on, and exits when its
// stdin is closed.
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

#include "tests/unit/disks/remote_node.hpp"

int main(int argc, char** argv) {
  if (argc != 3) return 2;
  blixard::disks::test::remote_node node{blixard::node_id{2}, std::string{argv[1]},
                                         static_cast<std::uint16_t>(std::atoi(argv[2]))};
  std::printf("%u\n", unsigned{node.port()});
  std::fflush(stdout);
  char byte = 0;
  while (::read(STDIN_FILENO, &byte, 1) > 0) {
  }
  return 0;
}
