#include "runtime/stats/recorder.hpp"

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/stats/order.hpp"

namespace blixard::stats {
namespace {

/// A pb::VmItems, in which each VM has only its id and its figures.
constexpr const char* history_file = "/statistics";
constexpr std::size_t history_file_max_bytes = std::size_t{256} << 20U;

pb::VmFigures base_stats_of(const pb::Vm& vm) {
  const auto& spec_in_use = vm.has_runs_as() ? vm.runs_as() : vm.spec();
  pb::VmFigures out;
  out.set_tenant(vm.spec().tenant());
  out.set_name(vm.spec().name());
  out.set_node(vm.node());
  out.set_vcpus(spec_in_use.vcpus());
  out.set_memory_bytes(spec_in_use.memory_bytes());
  out.set_disk_bytes(disk_bytes_of(vm.spec()));
  return out;
}

void add_stats(const values& now, const values& totals, stat_list& to) {
  for (std::size_t k = 0; k < kind_count; ++k) {
    if (!is_known(now[k]) && !is_known(totals[k])) continue;
    auto& one = *to.Add();
    one.set_kind(static_cast<kind>(k));
    if (is_known(now[k])) one.set_now(now[k]);
    if (is_known(totals[k])) one.set_total(totals[k]);
  }
}

double fullest_percent(const std::vector<pb::GuestFileSystem>& all) {
  double highest = unknown;
  for (const auto& one : all)
    highest = std::fmax(highest, 100 * static_cast<double>(one.used_bytes()) /
                                     static_cast<double>(one.size_bytes()));
  return highest;
}

}  // namespace

moment this_moment() noexcept { return {boottime_ns() / 1'000'000, unix_time_ms()}; }

recorder::recorder(std::string data_dir, std::string proc)
    : data_dir_(std::move(data_dir)), proc_(std::move(proc)) {}

// ---------------------------------------------------------------- measuring

void recorder::start() {
  worker_.start_or_retry([this] { run(); });
}

void recorder::run() {
  load();
  for (auto saved_ms = this_moment().steady_ms;;) {
    const auto now = this_moment();
    measure(now);
    if (now.steady_ms >= saved_ms + save_every_ms) {
      save(now);
      saved_ms = now.steady_ms;
    }
    if (!worker_.sleep(std::chrono::milliseconds{measure_every_ms})) break;
  }
  save(this_moment());
}

void recorder::measure(moment now) {
  struct sample {
    vm_id id;
    std::shared_ptr<const source> where;
    values reading;
  };
  std::vector<sample> samples;
  std::unique_lock hold{mutex_};
  for (const auto& [id, r] : vms_)
    if (r.where) samples.push_back({id, r.where, nothing_known});
  hold.unlock();

  kernel counters{proc_};
  for (auto& one : samples) one.reading = counters.read(*one.where);
  const auto host = counters.read_host(data_dir_);

  hold.lock();
  for (const auto& one : samples)
    if (const auto it = vms_.find(one.id); it != vms_.end() && it->second.where == one.where)
      add_reading(it->second, one.reading, now.steady_ms);
  host_ = host;
  host_used_.add_reading(host.used, now.steady_ms);
  const auto used = host_values();
  host_past_.hour.add(used, now.steady_ms);
  host_past_.day.add(used, now.steady_ms);
  measured_ms_ = now.steady_ms;
}

void recorder::add_reading(record& r, values reading, std::uint64_t now_ms) {
  if (now_ms >= r.guest_memory_until_ms) r.guest_memory = unknown;
  if (now_ms >= r.file_systems_until_ms) r.file_systems.clear();
  reading[pb::Figure::GUEST_MEMORY] = r.guest_memory;
  reading[pb::Figure::DISK_FULL] = fullest_percent(r.file_systems);
  r.used.add_reading(reading, now_ms);
  r.past.hour.add(r.used.now(), now_ms);
  r.past.day.add(r.used.now(), now_ms);
}

// ---------------------------------------------------------------- the saved history

void recorder::load() {
  pb::VmItems saved;
  const auto bytes = read_file(data_dir_ + history_file, history_file_max_bytes);
  if (!bytes || !saved.ParseFromString(*bytes)) return;
  const std::scoped_lock hold{mutex_};
  for (const auto& one : saved.vms()) earlier_[vm_id{one.id()}] = one.figures().figures();
}

void recorder::save(moment now) {
  std::set<vm_id> ids{vm_id{}};
  std::unique_lock hold{mutex_};
  for (const auto& one : vms_) ids.insert(one.first);
  for (const auto& one : earlier_) ids.insert(one.first);
  hold.unlock();

  pb::VmItems saved;
  for (const auto id : ids) {
    const std::scoped_lock hold_briefly{mutex_};
    auto past = with_history(id, {}, now);
    if (past.empty()) {
      earlier_.erase(id);
      continue;
    }
    auto& one = *saved.add_vms();
    one.set_id(id.value());
    *one.mutable_figures()->mutable_figures() = std::move(past);
  }
  (void)write_file(data_dir_ + history_file, saved.SerializeAsString(), false);
}

// ---------------------------------------------------------------- input

void recorder::track(std::shared_ptr<const pb::Vm> vm, std::optional<source> where) {
  const std::scoped_lock hold{mutex_};
  auto& r = vms_[vm_id{vm->id()}];
  r.vm = std::move(vm);
  if (where && r.where && *where == *r.where) return;
  const bool is_same_process =
      where && r.where && where->pid == r.where->pid && where->pid_start == r.where->pid_start;
  r.where = where ? std::make_shared<const source>(std::move(*where)) : nullptr;
  if (is_same_process) return;  // only its disks or interfaces changed
  r.used.interrupt();
  r.guest_memory = unknown;
  r.file_systems.clear();
}

void recorder::forget(vm_id id, moment now) {
  const std::scoped_lock hold{mutex_};
  const auto it = vms_.find(id);
  if (it == vms_.end()) return;
  if (it->second.vm->desired() == pb::DESIRED_DELETED)
    earlier_.erase(id);
  else
    earlier_[id] = with_history(id, {}, now);
  vms_.erase(it);
  if (earlier_.size() > earlier_histories_max) earlier_.erase(earlier_.upper_bound(vm_id{}));
}

void recorder::set_guest_memory(vm_id id, std::uint64_t memory_bytes, moment now) {
  const std::scoped_lock hold{mutex_};
  const auto it = vms_.find(id);
  if (it == vms_.end() || !it->second.where) return;
  it->second.guest_memory = static_cast<double>(memory_bytes);
  it->second.guest_memory_until_ms = now.steady_ms + fresh_for_intervals * guest_memory_every_ms;
}

void recorder::set_guest_file_systems(vm_id id, std::vector<pb::GuestFileSystem> file_systems,
                                      moment now) {
  const std::scoped_lock hold{mutex_};
  const auto it = vms_.find(id);
  if (it == vms_.end() || !it->second.where) return;
  it->second.file_systems = std::move(file_systems);
  it->second.file_systems_until_ms = now.steady_ms + fresh_for_intervals * guest_files_every_ms;
}

// ---------------------------------------------------------------- queries

bool recorder::is_fresh(moment now) const noexcept {
  return now.steady_ms < measured_ms_ + fresh_for_intervals * measure_every_ms;
}

pb::VmFigures recorder::stats_of(const record& r, moment now) const {
  auto out = base_stats_of(*r.vm);
  if (!r.where || !is_fresh(now)) return out;
  add_stats(r.used.now(), r.used.totals(), *out.mutable_figures());
  out.mutable_file_systems()->Add(r.file_systems.begin(), r.file_systems.end());
  return out;
}

values recorder::host_values() const {
  auto used = host_used_.now();
  for (const auto& [id, r] : vms_) {
    if (!r.where) continue;
    for (const auto k : {pb::Figure::DISK_READ, pb::Figure::DISK_WRITE, pb::Figure::NETWORK_IN,
                         pb::Figure::NETWORK_OUT})
      used[k] = sum_of_known(used[k], r.used.now()[k]);
  }
  return used;
}

pb::NodeFigures recorder::host_stats(moment now) const {
  pb::NodeFigures out;
  out.set_cpus(host_.cpus);
  out.set_memory_bytes(host_.memory_bytes);
  out.set_disk_bytes(host_.disk_bytes);
  for (const auto& [id, r] : vms_)
    if (r.where) out.set_vms(out.vms() + 1);
  if (is_fresh(now)) add_stats(host_values(), nothing_known, *out.mutable_figures());
  return out;
}

stat_list recorder::with_history(vm_id id, const stat_list& current, moment now) const {
  const rings none;
  const auto it = vms_.find(id);
  const auto& past = id == vm_id{} ? host_past_ : it != vms_.end() ? it->second.past : none;
  stat_list out;
  for (std::size_t k = 0; k < kind_count; ++k) {
    pb::Figure one;
    one.set_kind(static_cast<kind>(k));
    for (const auto& value : current)
      if (value.kind() == one.kind() && value.has_now()) one.set_now(value.now());
    if (auto hour = past.hour.series(one.kind(), now)) *one.mutable_hour() = std::move(*hour);
    if (auto day = past.day.series(one.kind(), now)) *one.mutable_day() = std::move(*day);
    if (one.has_now() || one.has_day()) *out.Add() = std::move(one);
  }
  if (const auto earlier = earlier_.find(id); earlier != earlier_.end())
    fill_gaps(out, earlier->second, now.unix_ms);
  return out;
}

pb::TopItems recorder::top(const pb::Top& wanted, const std::function<bool(std::string_view)>& sees,
                           moment now) const {
  pb::TopItems out;
  {
    const std::scoped_lock hold{mutex_};
    *out.add_nodes() = host_stats(now);
    if (wanted.limit() == 0) {
      auto& host = *out.mutable_nodes(0)->mutable_figures();
      host = with_history(vm_id{}, host, now);
      return out;
    }
    for (const auto& [id, r] : vms_) {
      const auto& tenant = r.vm->spec().tenant();
      if (r.where && (wanted.tenant().empty() || wanted.tenant() == tenant) && sees(tenant))
        *out.add_vms() = stats_of(r, now);
    }
  }
  keep_top(out, wanted.order(), std::min<std::size_t>(wanted.limit(), limits::list_max_items));
  // Omit the file systems, because DISK_FULL already reports the fullest one.
  for (auto& vm : *out.mutable_vms()) vm.clear_file_systems();
  return out;
}

pb::VmFigures recorder::of(const pb::Vm& vm, moment now) const {
  const std::scoped_lock hold{mutex_};
  const auto it = vms_.find(vm_id{vm.id()});
  auto out = it == vms_.end() ? base_stats_of(vm) : stats_of(it->second, now);
  *out.mutable_figures() = with_history(vm_id{vm.id()}, out.figures(), now);
  return out;
}

std::vector<measured_vm> recorder::all(moment now) const {
  const std::scoped_lock hold{mutex_};
  std::vector<measured_vm> out;
  out.reserve(vms_.size());
  for (const auto& [id, r] : vms_) out.push_back({r.vm, stats_of(r, now)});
  return out;
}

}  // namespace blixard::stats
