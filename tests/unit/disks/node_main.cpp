// Another node in a process of its own, so that it can be killed and suspended:
//   disks_test_node DATA_DIR PORT     says on which port it listens, and ends with its stdin
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

#include "tests/unit/disks/remote_node.hpp"

int main(int argc, char** argv) {
  if (argc != 3) return 2;
  blixard::disks::test::far_node node{blixard::node_id{2}, std::string{argv[1]},
                                      static_cast<std::uint16_t>(std::atoi(argv[2]))};
  std::printf("%u\n", unsigned{node.port()});
  std::fflush(stdout);
  char byte = 0;
  while (::read(STDIN_FILENO, &byte, 1) > 0) {
  }
  return 0;
}
