#include "runtime/vm/hooks/windows_hook.hpp"

#include <cmath>
#include <cstdlib>
#include <ctime>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/vm/qemu/windows.hpp"

namespace blixard::vm {

std::optional<std::int32_t> clock_offset_in(std::string_view rtc_time, std::int64_t now_seconds) {
  constexpr std::int64_t step_seconds = 900;
  constexpr std::int64_t furthest_seconds = std::int64_t{14} * 3600;
  const auto parsed = nlohmann::json::parse(rtc_time, nullptr, false);
  std::tm parts{};
  for (const auto& [key, part] :
       {std::pair{"tm_year", &parts.tm_year}, std::pair{"tm_mon", &parts.tm_mon},
        std::pair{"tm_mday", &parts.tm_mday}, std::pair{"tm_hour", &parts.tm_hour},
        std::pair{"tm_min", &parts.tm_min}, std::pair{"tm_sec", &parts.tm_sec}}) {
    const auto at = parsed.find(key);
    if (at == parsed.end() || !at->is_number_integer()) return std::nullopt;
    *part = at->get<int>();
  }
  const auto ahead = static_cast<double>(::timegm(&parts) - now_seconds);
  const std::int64_t offset = std::llround(ahead / step_seconds) * step_seconds;
  if (std::abs(offset) > furthest_seconds) return std::nullopt;
  return static_cast<std::int32_t>(offset);
}

/// Only a new start sends key presses. In an adopted VM, the installer may already be running.
void windows_hook::on_start() {
  on_exit();
  if (vm_.plan.presses_keys)
    keys_left_ = vm_.plan.accelerator == "kvm" ? key_presses_kvm : key_presses_emulated;
}

void windows_hook::on_qmp_connected() {
  if (const auto shape = decode_shape(vm_.plan.shape)) machine_ = shape->windows;
}

void windows_hook::on_exit() {
  machine_ = {};
  keys_left_ = 0;
  key_ms_ = poll_ms_ = std::nullopt;
  clock_offset_seconds_.reset();
  has_driver_ = is_shutting_down_ = false;
}

void windows_hook::reconcile() {
  if (!machine_.is || !agent_.guest_runs()) {
    key_ms_ = poll_ms_ = std::nullopt;
  } else if (!poll_ms_) {
    poll_ms_ = vm_.now_ms;
    if (keys_left_ != 0) key_ms_ = vm_.now_ms;
  }
}

std::optional<std::uint64_t> windows_hook::deadline() const { return soonest({key_ms_, poll_ms_}); }

void windows_hook::on_time() {
  if (key_ms_ && *key_ms_ <= vm_.now_ms) {
    key_ms_ = --keys_left_ != 0 ? std::optional{vm_.now_ms + key_every_ms} : std::nullopt;
    qemu_.execute("send-key", R"({"keys": [{"type": "qcode", "data": "ret"}]})",
                  [](const qmp_client::answer&) {});
  }
  if (poll_ms_ && *poll_ms_ <= vm_.now_ms) {
    poll_ms_ = vm_.now_ms + poll_interval_ms;
    poll_clock();
    if (machine_.probe_disk && !has_driver_) poll_probe();
  }
}

void windows_hook::poll_clock() {
  qemu_.execute(
      "qom-get", R"({"path": "/machine", "property": "rtc-time"})",
      [this](const qmp_client::answer& a) {
        if (const auto offset = a ? clock_offset_in(*a, std::time(nullptr)) : std::nullopt)
          clock_offset_seconds_ = offset;
      });
}

/// Checks whether the guest's virtio driver is active. The QMP command is experimental; if QEMU
/// lacks it, the disk stays on SATA until the user changes it.
void windows_hook::poll_probe() {
  agent_.submit({.command = "guest-ping"}, [this](const agent_response& pong) {
    if (!pong) return;
    qemu_.execute(
        "x-query-virtio-status",
        std::string{R"({"path": "/machine/peripheral/)"} + probe_disk_id + R"(/virtio-backend"})",
        [this](const qmp_client::answer& a) {
          if (a && a->find("VIRTIO_CONFIG_S_DRIVER_OK") != std::string::npos) has_driver_ = true;
        });
  });
}

/// Bypasses agent_hook::submit(), which rejects requests while the VM is stopping. On success the
/// agent sends no response.
void windows_hook::shut_down() {
  if (!machine_.is || is_shutting_down_) return;
  qemu_.execute("query-chardev", {}, [this](const qmp_client::answer& a) {
    if (!a || !agent_listens(*a) || std::exchange(is_shutting_down_, true)) return;
    agent_.channel().submit(
        {.command = "guest-shutdown"}, [this](const agent_response&) { is_shutting_down_ = false; },
        vm_.now_ms);
  });
}

void windows_hook::add_to_report(pb::VmReport_One& report) const {
  if (!machine_.is) return;
  auto& out = *report.mutable_windows();
  if (clock_offset_seconds_) out.set_clock_offset_seconds(*clock_offset_seconds_);
  out.set_has_virtio_driver(has_driver_);
  out.set_emulated_disk(machine_.sata_disk);
  out.set_emulated_links(machine_.e1000e);
}

}  // namespace blixard::vm
