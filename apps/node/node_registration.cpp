#include "apps/node/node_registration.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>

#include "apps/version.hpp"
#include "messages/limits.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/qemu/ovmf.hpp"

namespace blixard::apps {
namespace {

void describe_qemu(pb::Node& n) {
  const auto& qemu = vm::detect_qemu();
  n.set_accelerator(qemu.binary.empty() ? "" : qemu.accelerator);
  if (std::ranges::count(n.backends(), pb::BACKEND_QEMU) != 0) {
    auto& offer = *n.mutable_qemu();
    offer.Clear();
    offer.set_version(qemu.version);
    offer.set_confines(qemu.why_unconfined.empty());
    offer.set_why_unconfined(qemu.why_unconfined);
    offer.set_why_emulated(qemu.accelerator == "kvm" ? "" : vm::clean_line(qemu.why));
    offer.set_swtpm(!qemu.swtpm.empty());
    const auto copy = [](const auto& from, auto* to) { to->Add(from.begin(), from.end()); };
    copy(qemu.offer.cpus, offer.mutable_cpus());
    copy(qemu.offer.cpus_without_tsx, offer.mutable_cpus_without_tsx());
    copy(qemu.offer.types, offer.mutable_types());
    copy(qemu.offer.cpu_flags, offer.mutable_cpu_flags());
    copy(qemu.offer.host_features, offer.mutable_host_features());
    offer.set_vendor(qemu.offer.vendor);
    offer.set_address_bits(qemu.offer.address_bits);
    const auto ovmf = vm::find_ovmf();
    offer.set_uefi(!ovmf.code.empty());
    offer.set_secure_boot(ovmf.has_secure_boot());
  }
}

}  // namespace

std::vector<vm::backend_kind> offered_backends(const node_config& config) {
  auto out = vm::available_backends();
  const auto& named = config.backends;
  std::erase_if(out, [&](vm::backend_kind b) {
    return !named.empty() && std::ranges::find(named, vm::to_string(b)) == named.end();
  });
  return out;
}

std::shared_ptr<const pb::Node> describe_node(const node_config& config,
                                              const std::string& advertise, std::uint64_t disk,
                                              const node_network& network) {
  auto n = std::make_shared<pb::Node>();
  const vm::capacity given{config.vcpus, config.memory_bytes, config.disk_bytes};
  auto host = vm::host_capacity(config.data_dir);
  if (given.vcpus != 0) host.vcpus = given.vcpus;
  if (given.memory_bytes != 0) host.memory_bytes = given.memory_bytes;
  if (given.disk_bytes != 0) host.disk_bytes = given.disk_bytes;
  n->set_id(config.id.value());
  n->set_name(config.name);
  n->set_address(advertise);
  n->set_version(std::string{version});
  n->set_level(limits::level);
  const auto write = [](const vm::capacity& amounts, pb::Resources& to) {
    to.set_vcpus(amounts.vcpus);
    to.set_memory_bytes(amounts.memory_bytes);
    to.set_disk_bytes(amounts.disk_bytes);
  };
  write(vm::offered(host, given, config.overcommit), *n->mutable_capacity());
  write(host, *n->mutable_host());
  if (given.memory_bytes == 0) n->set_held_memory_bytes(vm::held_memory_bytes());
  for (const auto& at : {std::optional{config.metrics}, config.http.address})
    if (at && at->port != 0 && !at->host.starts_with("127.") && at->host != "::1")
      n->add_own_ports(at->port);
  n->set_overcommit(config.overcommit);
  for (const auto& [key, value] : config.labels) {
    auto& l = *n->add_labels();
    l.set_key(key);
    l.set_value(value);
  }
  for (const auto& [name, address] : config.devices) {
    auto& device = *n->add_devices();
    device.set_name(name);
    device.set_address(address);
  }
  for (const auto b : offered_backends(config)) n->add_backends(static_cast<pb::Backend>(b));
  const auto& qemu = vm::detect_qemu();
  if (config.guest_kernel.empty()) n->set_guest_missing(vm::default_guest_dir());
  describe_qemu(*n);
  if (n->has_qemu() && !n->qemu().confines())
    spdlog::warn("QEMU is not confined: {}", qemu.why_unconfined);
  n->set_disk(disk);
  network.describe(*n);
  if (!qemu.why.empty()) spdlog::info("{}", qemu.why);
  return n;
}

std::string settings_text(const node_config& config) {
  return fmt::format(
      "--data-dir {} --bind {} --network {} --replicas-after {}s --tick-ms {} --heartbeat-ms {} "
      "--log-level {}, {}",
      config.data_dir, to_string(config.bind), config.network, config.replicas_after_ms / 1000,
      config.tick_ms, config.heartbeat_ms, config.log_level,
      !config.tls.configured() ? "no TLS"
      : config.tls.of_cluster  ? "the cluster's CA"
                               : "the user's CA");
}

kvm_watch::kvm_watch(std::shared_ptr<const pb::Node> self, atomic_value<pb::Node>& update) {
  if (!self->has_qemu() || self->accelerator() == "kvm" || vm::detect_qemu().is_forced) return;
  worker_.start_or_retry([this, self = std::move(self), &update] {
    using namespace std::chrono_literals;
    for (std::chrono::seconds pause = 5s;; pause = std::min<std::chrono::seconds>(2 * pause, 1h)) {
      if (!worker_.sleep(pause)) return;
      if (vm::find_kvm_again()) break;
    }
    spdlog::info("KVM works now: VMs use it from their next start");
    auto next = std::make_shared<pb::Node>(*self);
    describe_qemu(*next);
    update.store(std::move(next));
  });
}

}  // namespace blixard::apps
