#include "runtime/vm/hooks/devices_hook.hpp"

#include <unistd.h>

#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/host/devices.hpp"

namespace blixard::vm {
namespace {

bool is_readable(const std::string& file) { return ::access(file.c_str(), R_OK) == 0; }

}  // namespace

const pb::Medium* missing_medium(const vm_common& vm) {
  for (const auto& medium : vm.wanted->media())
    if (!is_readable(path_of_medium(vm.environment.options().data_dir, medium.hash())))
      return &medium;
  return nullptr;
}

std::string devices_hook::fetch() {
  const auto* medium = missing_medium(vm_);
  if (medium == nullptr) return {};
  if (fetching_ != medium->hash() && vm_.now_ms >= next_fetch_ms_) {
    fetching_ = medium->hash();
    progress_text_ = "fetching image " + medium->image();
    vm_.environment.make_disks(vm_.id,
                               {{.disk = std::to_string(vm_.id) + "-" + hex_encode(fetching_),
                                 .hash = fetching_,
                                 .format = medium_format}});
  }
  return progress_text_;
}

void devices_hook::on_media_progress(const disk_progress& updates) {
  if (!updates.ended) {
    if (!updates.progress_text.empty()) progress_text_ = updates.progress_text;
    return;
  }
  fetching_.clear();
  applied_vm_.reset();
  if (updates.failure.code == errc::ok) return;
  progress_text_ = "cannot fetch a CD: " + updates.failure.message;
  next_fetch_ms_ = vm_.now_ms + retry_ms;
}

void devices_hook::on_guard_state(const guard_state& before) {
  if (before.disks != vm_.state.disks || before.ports != vm_.state.ports) applied_vm_.reset();
}

void devices_hook::reconcile() {
  if (poll_ms_ && *poll_ms_ <= vm_.now_ms) {
    poll_ms_.reset();
    applied_vm_.reset();
  }
  if (!vm_.wanted || applied_vm_ == vm_.wanted || pending_ != 0) return;
  if (!vm_.lifecycle_state.has_desired_state()) {  // the VM will migrate here
    applied_vm_ = vm_.is_migrating_in ? nullptr : vm_.wanted;
    if (applied_vm_ && !fetch().empty()) poll_ms_ = vm_.now_ms + poll_interval_ms;
    return;
  }
  if (!vm_.is_up() || !vm_.is_qemu() || !qemu_.is_ready() || vm_.is_migrating_out ||
      vm_.wanted->has_suspension())
    return;
  applied_vm_ = vm_.wanted;
  waiting_for_ = fetch();
  if (!waiting_for_.empty()) poll_ms_ = vm_.now_ms + poll_interval_ms;
  change_machine();
}

void devices_hook::change_machine() {
  auto desired = desired_block_state_of(*applied_vm_, vm_.environment.options().data_dir);
  if (!desired) return;
  for (auto& file : desired->drives)
    if (file && !file->empty() && !is_readable(*file)) file.reset();
  ++pending_;
  qemu_.execute("query-block", {}, [this, wanted = std::move(*desired)](const auto& blocks) {
    if (blocks)
      for (const auto& step : steps_to_apply(wanted, *blocks)) {
        ++pending_;
        qemu_.execute(step, [this](const auto& a) { on_command_done(a); });
      }
    on_command_done(blocks);
  });
}

void devices_hook::on_command_done(const qmp_client::answer& answer) {
  // A lost connection is not reported, because reconnecting triggers another pass.
  if (!answer && answer.error().code != errc::connection_lost)
    current_error_ =
        "QEMU could not change a CD or a disk limit: " + clean_line(answer.error().message);
  if (--pending_ != 0) return;
  if (!current_error_.empty()) poll_ms_ = vm_.now_ms + retry_ms;
  last_error_ = std::exchange(current_error_, {});
}

void devices_hook::on_exit() {
  applied_vm_.reset();
  poll_ms_.reset();
  waiting_for_.clear();
  last_error_.clear();
}

void devices_hook::add_to_report(pb::VmReport_One& report) const {
  report.set_devices_reason(last_error_.empty() ? clean_line(waiting_for_) : last_error_);
}

}  // namespace blixard::vm
