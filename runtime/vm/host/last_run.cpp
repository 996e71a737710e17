#include "runtime/vm/host/last_run.hpp"

#include <algorithm>
#include <filesystem>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/host/launch.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t last_output_lines = 3;
constexpr std::size_t last_output_bytes = 400;

/// Returns the last lines that the VM printed since its last start, joined into one line.
std::string tail_since_start(const std::string& log) {
  auto lines = read_own_lines(log, 40);
  // Skip the error that QEMU prints for each page that it may not discard after a warm start
  // (ram_protection.hpp), and its warning about the hub of each filtered NIC (nic_filter.hpp).
  std::erase_if(lines, [](const std::string& line) {
    return line.empty() || line.find("ram_block_discard_range") != std::string::npos ||
           (line.find("warning: hub ") != std::string::npos && line.ends_with(" with no nics"));
  });
  std::string text;
  const std::size_t first = lines.size() - std::min(lines.size(), last_output_lines);
  for (std::size_t i = first; i < lines.size(); ++i)
    text.append(text.empty() ? "" : " | ").append(lines[i]);
  return std::string{utf8_tail(text, last_output_bytes)};
}

std::string last_output(const std::string& directory, backend_kind backend) {
  std::string text;
  if (backend == backend_kind::qemu) text = tail_since_start(directory + "/" + name_of::errors);
  if (!text.empty()) return text;
  text = tail_since_start(directory + "/" + name_of::console);
  return text.empty() ? text : std::string{guest_output_label} + text;
}

}  // namespace

tl::expected<launch_plan, error> read_plan(const std::string& directory) {
  const auto text = read_file(directory + "/" + name_of::spec);
  if (!text) return tl::unexpected(text.error());
  return decode_plan(*text);
}

tl::expected<guard_state, error> read_state(const std::string& directory) {
  const auto text = read_file(directory + "/" + name_of::state);
  if (!text) return tl::unexpected(text.error());
  return decode_state(*text);
}

exit_info read_exit_info(const std::string& directory, backend_kind backend) {
  exit_info info;
  const auto state = read_state(directory);
  if (state && state->phase == guard_phase::exited) {
    info.by = state->by;
    info.reason = state->reason;
    info.finished = state->finished;
    info.has_memory = state->saver.status == saver_state::step::saved ||
                      state->saver.status == saver_state::step::not_loaded;
    info.host_stops = state->stopping;
  } else {
    info.by = ended_by::itself;
    info.reason = "its guard exited without recording a result (was it killed?)";
    const auto log = read_tail(directory + "/" + name_of::guard_log, 1);
    if (!log.empty()) info.reason += ": " + log.front();
  }
  if (info.by != ended_by::lease) info.tail = last_output(directory, backend);
  return info;
}

bool exit_applies(const launch_plan& plan, const guard_state* state, const pb::Vm& vm) {
  const auto phase = vm.phase();
  const bool same_generation = plan.generation == vm.generation();
  // The guard was killed along with the VM, usually by a host crash. Rely on the cluster's phase.
  if (state == nullptr || state->phase != guard_phase::exited)
    return same_generation && phase == pb::PHASE_FAILED;
  if (state->stopping) return false;  // stopped by a host shutdown
  switch (state->by) {
    case ended_by::lease:
      return false;
    case ended_by::command:  // includes a VM that was killed because it hung
      return same_generation && phase == pb::PHASE_FAILED;
    case ended_by::itself:
    case ended_by::start:
      break;
  }
  // A pause or resume keeps the same run, whereas a start or restart sets the phase to `scheduled`.
  return same_generation || phase == pb::PHASE_RUNNING || phase == pb::PHASE_PAUSED ||
         phase == pb::PHASE_FAILED || phase == pb::PHASE_STOPPED;
}

void recover_disk_info(vm_info& info, const launch_plan& plan, const pb::Vm& vm) {
  const auto& image = vm.spec().qemu().disk_image();
  info.opened = std::ranges::find(plan.argv, "-blockdev") != plan.argv.end();
  if (image.empty()) return;
  const auto path = std::filesystem::absolute(image).lexically_normal().string();
  const auto format = format_in(plan, path);
  if (format.empty()) return;
  info.image = path;
  info.image_format = format;
  info.image_trusted = true;
}

}  // namespace blixard::vm
