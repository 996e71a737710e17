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
  if (ordered_ != medium->hash() && vm_.now_ms >= order_ms_) {
    ordered_ = medium->hash();
    how_far_ = "fetches image " + medium->image();
    vm_.environment.make_disks(vm_.id, {{.disk = std::to_string(vm_.id) + "-" + hex_of(ordered_),
                                         .hash = ordered_,
                                         .format = medium_format}});
  }
  return how_far_;
}

void devices_hook::media_are(const disks_made& updates) {
  if (!updates.ended) {
    if (!updates.how_far.empty()) how_far_ = updates.how_far;
    return;
  }
  ordered_.clear();
  seen_.reset();
  if (updates.failure.code == errc::ok) return;
  how_far_ = "cannot fetch a CD: " + updates.failure.message;
  order_ms_ = vm_.now_ms + again_ms;
}

void devices_hook::heard(const guard_state& before) {
  if (before.disks != vm_.state.disks || before.ports != vm_.state.ports) seen_.reset();
}

void devices_hook::settle() {
  if (look_ms_ && *look_ms_ <= vm_.now_ms) {
    look_ms_.reset();
    seen_.reset();
  }
  if (!vm_.wanted || seen_ == vm_.wanted || under_way_ != 0) return;
  if (!vm_.lifecycle_state.has_desire()) {  // it is to come from another node
    seen_ = vm_.is_arriving ? nullptr : vm_.wanted;
    if (seen_ && !fetch().empty()) look_ms_ = vm_.now_ms + look_every_ms;
    return;
  }
  if (!vm_.is_up() || !vm_.is_qemu() || !qemu_.is_ready() || vm_.is_leaving ||
      vm_.wanted->has_suspension())
    return;
  seen_ = vm_.wanted;
  waits_ = fetch();
  if (!waits_.empty()) look_ms_ = vm_.now_ms + look_every_ms;
  change_machine();
}

void devices_hook::change_machine() {
  auto wishes = block_wishes_of(*seen_, vm_.environment.options().data_dir);
  if (!wishes) return;
  for (auto& file : wishes->drives)
    if (file && !file->empty() && !is_readable(*file)) file.reset();
  ++under_way_;
  qemu_.execute("query-block", {}, [this, wanted = std::move(*wishes)](const auto& blocks) {
    if (blocks)
      for (const auto& step : steps_to(wanted, *blocks)) {
        ++under_way_;
        qemu_.execute(step.command, step.arguments, [this](const auto& a) { one_ended(a); });
      }
    one_ended(blocks);
  });
}

void devices_hook::one_ended(const qmp_client::answer& answer) {
  // A new line to its QEMU begins anew by itself.
  if (!answer && answer.error().code != errc::connection_lost)
    refusing_ = "QEMU has not changed a CD or a limit: " + clean_line(answer.error().message);
  if (--under_way_ != 0) return;
  if (!refusing_.empty()) look_ms_ = vm_.now_ms + again_ms;
  refused_ = std::exchange(refusing_, {});
}

void devices_hook::ended() {
  seen_.reset();
  look_ms_.reset();
  waits_.clear();
  refused_.clear();
}

void devices_hook::describe(pb::VmReport_One& report) const {
  report.set_devices_reason(refused_.empty() ? clean_line(waits_) : refused_);
}

}  // namespace blixard::vm
