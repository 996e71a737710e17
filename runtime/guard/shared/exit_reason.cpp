#include "runtime/guard/shared/exit_reason.hpp"

#include <cstring>

#include "runtime/base/text/units.hpp"

namespace blixard::vm {
namespace {

std::string describe_exit(const exit_observation& e) {
  if (e.signal == 0) return "exited with code " + std::to_string(e.exit_code);
  const char* name = ::sigabbrev_np(e.signal);
  return "killed by signal " + std::to_string(e.signal) +
         (name != nullptr ? " (SIG" + std::string{name} + ")" : "");
}

/// The guest's kernel prints the cause of a panic, usually about twenty lines before its last
/// output.
std::string describe_panic(std::string_view console) {
  constexpr std::string_view words = "Kernel panic - not syncing: ";
  const auto at = console.find(words);
  if (at == std::string_view::npos) return "the guest's kernel panicked";
  const auto why = console.substr(at + words.size());
  return "the guest's kernel panicked: " + std::string{why.substr(0, why.find('\n'))};
}

std::string describe_reset(const exit_observation& e) {
  if (e.console.find("Kernel panic") != std::string_view::npos) return describe_panic(e.console);
  std::string text = "the guest reset itself";
  if (!e.console.empty()) return text;
  text += " before it printed anything";
  if (e.memory_bytes != 0)
    text += "; it has " + format_size(e.memory_bytes) + " of memory, which may be too little";
  return text;
}

}  // namespace

bool is_clean_exit(const exit_observation& e) {
  return e.exit_code == 0 && (!e.qemu || e.shutdown == "guest-shutdown");
}

std::string describe(const exit_observation& e) {
  if (e.out_of_memory && e.signal != 0)
    return e.qemu || e.memory_bytes == 0
               ? "killed by the host's kernel, which had no memory left"
               : "killed by the host's kernel, since it needed more than its " +
                     format_size(e.memory_bytes) + " of memory";
  if (!e.qemu || e.exit_code != 0 || e.shutdown.empty()) return describe_exit(e);
  if (e.shutdown == "guest-shutdown") return "the guest powered off";
  if (e.shutdown == "guest-reset") return describe_reset(e);
  if (e.shutdown == "guest-panic") return describe_panic(e.console);
  return "QEMU was shut down from outside (" + std::string{e.shutdown} + ")";
}

}  // namespace blixard::vm
