#include "runtime/vm/supervisor.hpp"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <map>
#include <mutex>
#include <optional>
#include <utility>

#include "messages/check.hpp"
#include "messages/guest_limits.hpp"
#include "messages/host_report.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/guest/screen_budget.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/second_fence.hpp"
#include "runtime/vm/host/start_queue.hpp"
#include "runtime/vm/vm_entry.hpp"

namespace blixard::vm {
namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t wake_tag = 0;
constexpr auto directories_tag = static_cast<std::uint64_t>(fd_role::directory);  // of no VM
constexpr std::uint64_t lease_poll_ms = 100;  // only while a VM waits for the lease
constexpr unsigned role_bits = 3;

/// Parses a directory name as a VM id. Returns nullopt for any other name.
std::optional<std::uint64_t> id_of(const std::string& name) {
  std::uint64_t id = 0;
  const auto [end, failed] = std::from_chars(name.data(), name.data() + name.size(), id);
  if (failed != std::errc{} || end != name.data() + name.size() || id == 0) return std::nullopt;
  return id;
}

}  // namespace

class supervisor::impl final : public vm_environment {
 public:
  explicit impl(supervisor_options o) : options_(std::move(o)), store_(absolute(options_)) {
    if (options_.guard_argv.empty()) options_.guard_argv = {"/proc/self/exe", "guard"};
  }
  ~impl() override {
    stop();
    entries_.clear();  // start() may have adopted some before it failed
  }

  tl::expected<void, error> start(cluster_id cluster);
  void stop();
  /// Runs `work` on the loop's thread.
  void post(std::function<void(impl&, std::uint64_t now_ms)> work);
  void set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses,
                   std::uint64_t now_ms);
  void forget(std::uint64_t id, std::uint64_t now_ms);
  void expect(std::uint64_t id, std::shared_ptr<const pb::Vm> vm,
              replication::node_addresses addresses, std::uint64_t now_ms);
  void handle_migration_request(const memory_request& incoming_request, std::uint64_t now_ms);
  void retain(const placements& own, bool may_be_elsewhere, std::uint64_t now_ms);
  void expect_retain() { expected_.fetch_add(1, std::memory_order_relaxed); }
  [[nodiscard]] bool stale_vms_stopped() const noexcept {
    return cleared_.load(std::memory_order_acquire) == expected_.load(std::memory_order_relaxed);
  }
  void report_host_stop(std::uint64_t now_ms);
  /// Passes the request to the VM that it names.
  template <class Request>
  void pass_to_vm(void (vm_entry::*handle)(Request, std::uint64_t), Request request,
                  std::uint64_t now_ms);
  void handle_guest_request(std::uint64_t id, guest_request request, std::uint64_t now_ms);

  [[nodiscard]] supervisor_stats stats() const noexcept;

  // vm_environment
  void watch(std::uint64_t vm, fd_role role, int fd) override;
  bool watch_directory(std::uint64_t vm, const std::string& path) override;
  void report(const pb::VmReport_One& report) override;
  void propose(std::uint64_t vm, const replication::proposal& w) override {
    if (options_.on_proposal) options_.on_proposal(vm_id{vm}, w);
  }
  void claim_disks(std::uint64_t vm, std::vector<std::string> disks) override;
  void make_disks(std::uint64_t vm, std::vector<disk_base> disks) override;
  void later(std::uint64_t vm, std::function<void()> work) override;
  bool lease_is_valid() override;
  second_fence* fence() override { return open_lease() ? &*fence_ : nullptr; }
  const supervisor_options& options() const override { return options_; }
  vm_store& store() override { return store_; }
  start_queue& warm_starts() override { return warm_starts_; }
  cluster_id cluster() const override { return cluster_; }
  void count(counter which) override;

 private:
  void run();
  void take_posted(std::uint64_t now_ms);
  void dispatch(std::uint64_t tag, std::uint64_t now_ms);
  void take_directory_events(std::uint64_t now_ms);
  void on_time(std::uint64_t now_ms);
  void sweep();
  void check_stale_vms();
  [[nodiscard]] bool open_lease();
  [[nodiscard]] int wait_ms(std::uint64_t now_ms) const;
  tl::expected<void, error> adopt_all();
  /// Makes data_dir absolute, because guards and QEMU have other working directories.
  static const std::string& absolute(supervisor_options& o) {
    return o.data_dir = fs::absolute(o.data_dir).lexically_normal().string();
  }

  supervisor_options options_;
  vm_store store_;
  // The extra turn keeps the CPUs busy while a start waits for a drive.
  start_queue warm_starts_{host_capacity(options_.data_dir).vcpus + std::size_t{1}};
  cluster_id cluster_;
  unique_fd epoll_;
  unique_fd wake_;
  unique_fd directories_;                              // inotify; opened for the first process VM
  std::map<int, std::uint64_t> watches_;               // the VM of each of its watches
  std::map<std::uint64_t, std::future<bool>> claims_;  // by VM; loop thread only
  bool stopping_ = false;  // loop thread only; set after the work that was posted before stop()
  std::shared_ptr<const lease_page> lease_;
  std::optional<second_fence> fence_;                           // exists together with `lease_`
  screen_budget screens_;                                       // shared by all entries
  std::map<std::uint64_t, std::unique_ptr<vm_entry>> entries_;  // loop thread only
  std::map<std::uint64_t, std::uint32_t> priorities_;           // by VM, from the desired state
  struct incoming_vm {
    std::shared_ptr<const pb::Vm> vm;
    replication::node_addresses addresses;
  };
  // VMs that will migrate here. A VM gets a vm_entry only when its offer arrives.
  std::map<std::uint64_t, incoming_vm> incoming_;

  std::mutex mutex_;  // protects the next two; held only to append, copy or swap
  std::vector<std::function<void(impl&, std::uint64_t)>> posted_;

  // Counts of retain() calls: requested, executed, and those whose killed VMs have all exited.
  std::atomic<std::uint64_t> expected_{0};  // written by the caller of retain()
  std::uint64_t retained_ = 0;              // loop thread only
  std::atomic<std::uint64_t> cleared_{0};   // written by the loop thread

  // Written by the loop thread and read by any thread, with relaxed ordering.
  std::array<std::atomic<std::uint64_t>, counter_count> counters_{};
  std::atomic<std::uint64_t> wakeups_{0};

  worker claimer_{"blixard-claim", {.threads = 1024}};
  worker loop_{"blixard-vms"};
};

tl::expected<void, error> supervisor::impl::start(cluster_id cluster) {
  cluster_ = cluster;
  if (auto begun = store_.start(); !begun) return begun;
  epoll_ = unique_fd{::epoll_create1(EPOLL_CLOEXEC)};
  wake_ = unique_fd{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  if (!epoll_ || !wake_) return tl::unexpected(system_error("epoll or eventfd"));
  epoll_event event{};
  event.events = EPOLLIN;
  event.data.u64 = wake_tag;
  if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, wake_.get(), &event) != 0)
    return tl::unexpected(system_error("epoll_ctl"));
  if (auto adopted = adopt_all(); !adopted) return adopted;
  return loop_.start([this] { run(); });
}

tl::expected<void, error> supervisor::impl::adopt_all() {
  std::error_code failed;
  const std::string root = options_.data_dir + "/vms";
  for (const auto& item : fs::directory_iterator{root, failed}) {
    const auto id = id_of(item.path().filename().string());
    if (!id || !item.is_directory()) continue;
    // A free lock means that the VM has no processes, so there is nothing to adopt.
    if (take_lock(item.path().string() + "/" + name_of::lock)) continue;
    store_.hold(vm_id{*id}, nullptr);
    auto entry = std::make_unique<vm_entry>(*this, screens_, *id, store_.directory_of(vm_id{*id}));
    auto& e = *entries_.emplace(*id, std::move(entry)).first->second;
    e.adopt(monotonic_ms());
  }
  if (failed) return tl::unexpected(system_error("cannot read " + root, failed.value()));
  return {};
}

void supervisor::impl::stop() {
  post([](impl& self, std::uint64_t) { self.stopping_ = true; });
  loop_.stop();
  claimer_.stop();
  entries_.clear();
  fence_.reset();
  lease_.reset();
  store_.stop();
}

void supervisor::impl::post(std::function<void(impl&, std::uint64_t)> work) {
  {
    const std::scoped_lock hold{mutex_};
    posted_.push_back(std::move(work));
  }
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(wake_.get(), &one, sizeof one);
}

void supervisor::impl::run() {
  std::array<epoll_event, 64> events{};
  while (!stopping_) {
    const int n = [&] {
      const thread_watch::idle waiting;
      return ::epoll_wait(epoll_.get(), events.data(), events.size(), wait_ms(monotonic_ms()));
    }();
    wakeups_.fetch_add(1, std::memory_order_relaxed);
    const std::uint64_t now_ms = monotonic_ms();
    for (int i = 0; i < n; ++i) dispatch(events[static_cast<std::size_t>(i)].data.u64, now_ms);
    on_time(now_ms);
    sweep();
    check_stale_vms();
  }
}

int supervisor::impl::wait_ms(std::uint64_t now_ms) const {
  std::uint64_t at = UINT64_MAX;
  for (const auto& [id, entry] : entries_) {
    if (const auto t = entry->deadline()) at = std::min(at, *t);
    if (entry->waits_for_lease()) at = std::min(at, now_ms + lease_poll_ms);
  }
  if (at == UINT64_MAX) return -1;
  // Add 1 ms: waking a fraction of a millisecond early would make the loop spin.
  return at <= now_ms ? 0 : static_cast<int>(std::min<std::uint64_t>(at - now_ms + 1, 60'000));
}

void supervisor::impl::dispatch(std::uint64_t tag, std::uint64_t now_ms) {
  if (tag == wake_tag) {
    std::uint64_t times = 0;
    [[maybe_unused]] const auto n = ::read(wake_.get(), &times, sizeof times);
    take_posted(now_ms);
    return;
  }
  if (tag == directories_tag) return take_directory_events(now_ms);
  const auto found = entries_.find(tag >> role_bits);
  if (found != entries_.end())
    found->second->on_event(static_cast<fd_role>(tag & ((1U << role_bits) - 1)), now_ms);
}

void supervisor::impl::take_posted(std::uint64_t now_ms) {
  std::vector<std::function<void(impl&, std::uint64_t)>> work;
  {
    const std::scoped_lock hold{mutex_};
    work.swap(posted_);
  }
  for (auto& w : work) w(*this, now_ms);
}

void supervisor::impl::on_time(std::uint64_t now_ms) {
  // VMs that wait for the lease start in priority order.
  std::multimap<std::uint32_t, vm_entry*, std::greater<>> waiting_for_lease;
  for (auto& [id, entry] : entries_) {
    if (entry->waits_for_lease())
      waiting_for_lease.emplace(priorities_[id], entry.get());
    else if (const auto t = entry->deadline(); t && *t <= now_ms)
      entry->on_time(now_ms);
  }
  for (const auto& [priority, entry] : waiting_for_lease) entry->on_time(now_ms);
}

void supervisor::impl::sweep() {
  std::erase_if(entries_, [this](const auto& item) {
    if (!item.second->is_gone()) return false;
    store_.release(vm_id{item.first});
    priorities_.erase(item.first);
    return true;
  });
}

void supervisor::impl::check_stale_vms() {
  if (cleared_.load(std::memory_order_relaxed) == retained_) return;
  const auto is_stale = [](const auto& item) { return item.second->is_stale(); };
  if (std::ranges::none_of(entries_, is_stale))
    cleared_.store(retained_, std::memory_order_release);
}

void supervisor::impl::set_desired(std::shared_ptr<const pb::Vm> vm,
                                   replication::node_addresses addresses, std::uint64_t now_ms) {
  const std::uint64_t id = vm->id();
  priorities_[id] = vm->spec().priority();
  incoming_.erase(id);
  auto& entry = entries_[id];
  // Replace an entry that is gone but has not been swept yet.
  if (!entry || entry->is_gone())
    entry = std::make_unique<vm_entry>(*this, screens_, id, store_.directory_of(vm_id{id}));
  entry->set_desired(std::move(vm), std::move(addresses), now_ms);
}

void supervisor::impl::forget(std::uint64_t id, std::uint64_t now_ms) {
  if (const auto found = entries_.find(id); found != entries_.end()) found->second->forget(now_ms);
}

void supervisor::impl::expect(std::uint64_t id, std::shared_ptr<const pb::Vm> vm,
                              replication::node_addresses addresses, std::uint64_t now_ms) {
  const auto found = entries_.find(id);
  if (found != entries_.end() && found->second->is_only_expected())
    vm ? found->second->expect(vm, addresses, now_ms) : found->second->forget(now_ms);
  if (vm)
    incoming_[id] = {std::move(vm), std::move(addresses)};
  else
    incoming_.erase(id);
}

void supervisor::impl::handle_migration_request(const memory_request& incoming_request,
                                                std::uint64_t now_ms) {
  const auto reject = [&incoming_request](error why) {
    incoming_request.answer(tl::unexpected(std::move(why)), {});
  };
  const auto request = decode_migration_request(incoming_request.text);
  if (!request) return reject(request.error());
  const auto id = request->vm;
  const auto incoming = incoming_.find(id);
  const auto allowed = authorize_migration_request(
      incoming_request.from, *request,
      incoming == incoming_.end() ? nullptr : incoming->second.vm.get());
  if (!allowed) return reject(allowed.error());
  sweep();
  if (!entries_.contains(id) && request->what == migration_request::kind::offer)
    entries_[id] = std::make_unique<vm_entry>(*this, screens_, id, store_.directory_of(vm_id{id}));
  const auto entry = entries_.find(id);
  if (entry == entries_.end())
    return reject(make_error(errc::not_found, "no migration of this VM is in progress"));
  if (!entry->second->is_only_expected())
    return reject(
        make_error(errc::unavailable, "the VM's previous run on that node has not exited"));
  entry->second->expect(incoming->second.vm, incoming->second.addresses, now_ms);
  entry->second->handle_migration_request(*request, incoming_request.answer, now_ms);
}

void supervisor::impl::later(std::uint64_t vm, std::function<void()> work) {
  post([vm, todo = std::move(work)](impl& self, std::uint64_t now_ms) {
    if (const auto it = self.entries_.find(vm); it != self.entries_.end())
      it->second->run(todo, now_ms);
  });
}

void supervisor::impl::retain(const placements& own, bool may_be_elsewhere, std::uint64_t now_ms) {
  incoming_.clear();
  for (auto& [id, entry] : entries_) {
    const auto placed = own.find(vm_id{id});
    if (placed == own.end() && entry->awaits_handover())
      entry->await_confirmation(now_ms);
    else if (placed == own.end())
      entry->forget(now_ms);
    else if (may_be_elsewhere)
      entry->check_placement(placed->second, now_ms);
  }
  // Remove the saved memory of VMs that have left: it is useless here and contains guest secrets.
  std::error_code failed;
  for (const auto& item : fs::directory_iterator{options_.data_dir + "/vms", failed})
    if (!own.contains(vm_id{id_of(item.path().filename().string()).value_or(0)}))
      (void)store_.remove_file(item.path() / name_of::memory);
  ++retained_;
  store_.settled();
}

void supervisor::impl::report_host_stop(std::uint64_t now_ms) {
  for (auto& [id, entry] : entries_) entry->on_host_stop(now_ms);
}

template <class Request>
void supervisor::impl::pass_to_vm(void (vm_entry::*handle)(Request, std::uint64_t), Request request,
                                  std::uint64_t now_ms) {
  for (auto& [id, entry] : entries_)
    if (entry->has_name(request.tenant, request.vm))
      return (*entry.*handle)(std::move(request), now_ms);
  auto why = make_error(errc::invalid_state, "the VM is not on this node",
                        "it may have been migrated or deleted: see `vm list`");
  why.retry_after_ms = guest_limits::ask_again_ms;  // the VM may have just been placed here
  request.done(tl::unexpected(std::move(why)));
}

void supervisor::impl::handle_guest_request(std::uint64_t id, guest_request request,
                                            std::uint64_t now_ms) {
  if (const auto found = entries_.find(id); found != entries_.end())
    return found->second->handle_guest_request(std::move(request), now_ms);
  auto why = make_error(errc::invalid_state, "the VM is not on this node",
                        "it may be migrating: try again");
  why.retry_after_ms = guest_limits::ask_again_ms;  // the VM may have just been placed here
  request.done(tl::unexpected(std::move(why)));
}

void supervisor::impl::watch(std::uint64_t vm, fd_role role, int fd) {
  epoll_event event{};
  event.events = EPOLLIN;
  if (role == fd_role::agent || role == fd_role::probe || role == fd_role::screen)
    event.events |= EPOLLOUT | EPOLLET;
  event.data.u64 = vm << role_bits | static_cast<std::uint64_t>(role);
  if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &event) != 0)
    options_.log.warn(system_error("epoll_ctl").message);
}

bool supervisor::impl::watch_directory(std::uint64_t vm, const std::string& path) {
  if (!directories_) {
    directories_ = unique_fd{::inotify_init1(IN_CLOEXEC | IN_NONBLOCK)};
    if (!directories_) return false;
    watch(0, fd_role::directory, directories_.get());
  }
  const int id = ::inotify_add_watch(directories_.get(), path.c_str(),
                                     IN_CREATE | IN_DELETE | IN_MOVE | IN_ONESHOT);
  if (id >= 0) watches_[id] = vm;
  return id >= 0;
}

/// Each watch fires once, so the kernel's queue cannot overflow.
void supervisor::impl::take_directory_events(std::uint64_t now_ms) {
  std::array<char, 4096> events{};
  const ssize_t size = ::read(directories_.get(), events.data(), events.size());
  inotify_event event{};
  for (std::size_t at = 0; std::cmp_less(at, size); at += sizeof event + event.len) {
    std::memcpy(&event, &events[at], sizeof event);
    if (const auto fired = watches_.extract(event.wd))
      dispatch(fired.mapped() << role_bits | directories_tag, now_ms);
  }
}

void supervisor::impl::report(const pb::VmReport_One& report) {
  if (options_.on_report) options_.on_report(report);
}

/// Claims in a separate thread, because a claim may wait for another node's last write.
void supervisor::impl::claim_disks(std::uint64_t vm, std::vector<std::string> disks) {
  const auto report_claim = [this, vm, disks](claimed_disks claimed) {
    post([vm, disks, locks = std::make_shared<claimed_disks>(std::move(claimed))](
             impl& self, std::uint64_t now_ms) {
      if (const auto it = self.entries_.find(vm); it != self.entries_.end())
        it->second->on_disks_claimed(disks, std::move(*locks), now_ms);
    });
    return true;
  };
  auto& claim = claims_[vm];
  if (claim.valid()) claim.wait();
  claim = claimer_.ask(
      [this, report_claim, disks = std::move(disks)] {
        claimed_disks locks;
        for (const auto& disk : disks) {
          if (!options_.claim_disk) break;
          auto lock = options_.claim_disk(disk);
          if (!lock) return report_claim(tl::unexpected(std::move(lock.error())));
          locks->push_back(std::move(*lock));
        }
        return report_claim(std::move(locks));
      },
      [&](const error& why) { return report_claim(tl::unexpected(why)); });
}

void supervisor::impl::make_disks(std::uint64_t vm, std::vector<disk_base> disks) {
  const auto notify =
      [this, vm, is_for_media = disks.front().format == medium_format](disk_progress updates) {
        updates.is_for_media = is_for_media;
        post([vm, updates = std::move(updates)](impl& self, std::uint64_t now_ms) {
          if (const auto it = self.entries_.find(vm); it != self.entries_.end())
            it->second->on_disk_progress(updates, now_ms);
        });
      };
  if (options_.make_disks) return options_.make_disks(std::move(disks), notify);
  notify({.ended = true, .failure = make_error(errc::unsupported, "this node has no images")});
}

bool supervisor::impl::open_lease() {
  if (lease_ || !options_.use_lease) return lease_ != nullptr;
  auto page = lease_page::open_readonly(options_.data_dir + "/lease");
  if (!page) return false;
  lease_ = std::make_shared<const lease_page>(std::move(*page));
  fence_.emplace(lease_);
  return true;
}

bool supervisor::impl::lease_is_valid() {
  return !options_.use_lease || (open_lease() && lease_->valid_at(boottime_ns()));
}

void supervisor::impl::count(counter which) {
  counters_.at(static_cast<std::size_t>(which)).fetch_add(1, std::memory_order_relaxed);
}

supervisor_stats supervisor::impl::stats() const noexcept {
  const auto read = [this](counter which) {
    return counters_[static_cast<std::size_t>(which)].load(std::memory_order_relaxed);
  };
  supervisor_stats s;
  s.starts = read(counter::start);
  s.restarts = read(counter::restart);
  s.crashes = read(counter::crash);
  s.adopted = read(counter::adopted);
  s.lease_kills = read(counter::lease_kill);
  s.qmp_timeouts = read(counter::qmp_timeout);
  s.wakeups = wakeups_.load(std::memory_order_relaxed);
  return s;
}

// ------------------------------------------------------------------ public interface

supervisor::supervisor(supervisor_options options)
    : impl_(std::make_unique<impl>(std::move(options))) {}
supervisor::~supervisor() = default;

tl::expected<void, error> supervisor::start(cluster_id cluster) { return impl_->start(cluster); }
void supervisor::stop() { impl_->stop(); }
void supervisor::report_host_stop() {
  impl_->post([](impl& self, std::uint64_t now_ms) { self.report_host_stop(now_ms); });
}

void supervisor::set_desired(std::shared_ptr<const pb::Vm> vm,
                             replication::node_addresses addresses) {
  CHECK(vm != nullptr);
  CHECK_NE(vm->id(), 0U);
  impl_->post([vm = std::move(vm), addresses = std::move(addresses)](impl& self,
                                                                     std::uint64_t now_ms) mutable {
    self.set_desired(std::move(vm), std::move(addresses), now_ms);
  });
}

void supervisor::forget(vm_id id) {
  impl_->post([id](impl& self, std::uint64_t now_ms) { self.forget(id.value(), now_ms); });
}

void supervisor::expect(vm_id id, std::shared_ptr<const pb::Vm> vm,
                        replication::node_addresses addresses) {
  impl_->post(
      [id, incoming = std::move(vm), nodes = std::move(addresses)](
          impl& self, std::uint64_t now_ms) { self.expect(id.value(), incoming, nodes, now_ms); });
}

void supervisor::handle_migration_request(memory_request request) {
  impl_->post([incoming_request = std::move(request)](impl& self, std::uint64_t now_ms) {
    self.handle_migration_request(incoming_request, now_ms);
  });
}

void supervisor::retain(placements own, bool may_be_elsewhere) {
  impl_->expect_retain();
  impl_->post([own = std::move(own), may_be_elsewhere](impl& self, std::uint64_t now_ms) {
    self.retain(own, may_be_elsewhere, now_ms);
  });
}

bool supervisor::stale_vms_stopped() const noexcept { return impl_->stale_vms_stopped(); }

void supervisor::take_snapshot(snapshot_request order) {
  impl_->post([order = std::move(order)](impl& self, std::uint64_t now_ms) mutable {
    self.pass_to_vm(&vm_entry::snapshot, std::move(order), now_ms);
  });
}

void supervisor::attach_backup(backup_disk_request request) {
  impl_->post([queued = std::move(request)](impl& self, std::uint64_t now_ms) mutable {
    self.pass_to_vm(&vm_entry::attach_backup, std::move(queued), now_ms);
  });
}

void supervisor::handle_guest_request(vm_id id, guest_request request) {
  impl_->post([id, queued = std::move(request)](impl& self, std::uint64_t now_ms) mutable {
    self.handle_guest_request(id.value(), std::move(queued), now_ms);
  });
}

console_batch supervisor::console(vm_id id, std::size_t lines, const std::string& after) const {
  const std::string path = impl_->store().directory_of(id) + "/" + name_of::console;
  return after.empty() ? read_last(path, lines) : read_since(path, after);
}

std::string supervisor::directory_of(vm_id id) const { return impl_->store().directory_of(id); }

std::set<vm_id> supervisor::held() const { return impl_->store().held(); }
void supervisor::set_replicas(local_replicas all) { impl_->store().set_replicas(std::move(all)); }
void supervisor::set_replicas(vm_id id, std::set<std::string> disks) {
  impl_->store().set_replicas(id, std::move(disks));
}
void supervisor::set_trash(std::vector<trashed_files> all) {
  impl_->store().set_trash(std::move(all));
}
std::shared_ptr<const set_aside_files> supervisor::kept() const { return impl_->store().kept(); }
void supervisor::rescan_files() { impl_->store().wake(); }

void supervisor::remove_set_aside(std::vector<std::string> ids) {
  // Queued behind earlier set_desired() calls, so that the files of those VMs are not removed.
  impl_->post([ids = std::move(ids)](impl& self, std::uint64_t) mutable {
    self.store().remove_set_aside(std::move(ids));
  });
}
supervisor_stats supervisor::stats() const noexcept { return impl_->stats(); }

}  // namespace blixard::vm
