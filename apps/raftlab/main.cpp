// raftlab: drives the node's Raft core over standard input and output.
//
// It reads one JSON request per line and writes one JSON response per line, in order, until `bye`
// or the end of the input. It uses no clock, threads or entropy, so the same input always produces
// the same output, byte for byte.
#include <iostream>
#include <string>

#include "apps/raftlab/lab.hpp"

int main() {
  std::ios::sync_with_stdio(false);
  blixard::raft::lab::laboratory lab;
  std::string line;
  while (!lab.finished() && std::getline(std::cin, line)) {
    if (line.find_first_not_of(" \t\r") == std::string::npos) continue;
    // Flush, because the driver waits for each response.
    std::cout << lab.answer(line) << '\n' << std::flush;
  }
  return 0;
}
