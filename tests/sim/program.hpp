// Command-line helpers that the three simulators share.
#pragma once

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::sim {

[[noreturn]] inline void usage_error(const std::string& what, const char* usage) {
  std::fprintf(stderr, "%s\n%s", what.c_str(), usage);
  std::exit(2);
}

inline std::uint64_t number(const char* text, const char* usage) {
  char* end = nullptr;
  const auto n = std::strtoull(text, &end, 10);
  if (*text == '\0' || *end != '\0') usage_error(std::string{"not a number: "} + text, usage);
  return n;
}

template <class Fault>
[[noreturn]] void list(std::size_t faults, const std::vector<std::string_view>& mutants) {
  for (std::size_t i = 0; i < faults; ++i)
    std::printf("fault %s\n", std::string{to_string(static_cast<Fault>(i))}.c_str());
  for (const auto name : mutants) std::printf("mutant %s\n", std::string{name}.c_str());
  std::exit(0);
}

/// Runs seeds until one fails, and prints the injected bug, the check that found it and the number
/// of seeds needed. Returns the exit code: 0 if the bug was found.
template <class Options, class Run>
int hunt(const Options& first, std::uint64_t seeds, const Run& run) {
  const std::string name{injected_in(first)};
  for (std::uint64_t n = 0; n < seeds; ++n) {
    auto o = first;
    o.seed += n;
    const auto r = run(o);
    if (!r.failed) continue;
    std::printf("| %s | %s | %llu |\n", name.c_str(), r.check.c_str(),
                static_cast<unsigned long long>(n + 1));
    return 0;
  }
  std::printf("%s was not found in %llu seeds\n", name.c_str(),
              static_cast<unsigned long long>(seeds));
  return 1;
}

}  // namespace blixard::sim
