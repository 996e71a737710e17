#include "runtime/backups/targets/service.hpp"

#include <algorithm>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/backups/layers/copy_files.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/capabilities.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

constexpr std::chrono::milliseconds lease_poll_interval{100};

std::string subject_of(const pb::Run& run) {
  return "policy " + run.policy() + ", " +
         (run.kind() == pb::Run::PLACE ? "the followed VMs"
          : run.vm_id() == 0           ? "the cluster's state"
                             : noun_of_vm(run.vm_id()) + " " + run.tenant() + "/" + run.vm());
}

}  // namespace

void service::start(std::uint64_t cluster) {
  settings_.here.cluster = cluster;
  worker_.start_or_retry([this] { work(); });
}

void service::stop() {
  worker_.request_stop();
  {
    const std::scoped_lock lock{mutex_};
    requests_.stop();
  }
  worker_.stop();
}

bool service::set_current_run(std::uint64_t run, bool cancelled) {
  const std::scoped_lock lock{mutex_};
  cancelled_ = cancelled;
  if (run_.exchange(run) == run) return false;
  worker_.wake();
  return run != 0;
}

void service::begin(assignment work) {
  const std::scoped_lock lock{mutex_};
  next_ = std::move(work);
  worker_.wake();
}

void service::set_targets(std::vector<pb::BackupTarget> all) {
  const std::scoped_lock lock{mutex_};
  targets_ = std::move(all);
}

std::vector<pb::BackupTarget> service::targets() const {
  const std::scoped_lock lock{mutex_};
  return targets_;
}

void service::set_copies(copy_list all) {
  const std::scoped_lock lock{mutex_};
  if (std::exchange(copies_, std::move(all)) == copies_) return;
  may_have_unlisted_ = true;
  worker_.wake();
}

std::shared_ptr<const pb::StandbyCopy> service::copy(const std::string& key) const {
  const std::scoped_lock lock{mutex_};
  if (!copies_) return nullptr;
  const auto found = std::ranges::find(*copies_, key, [](const auto& one) { return one->key(); });
  return found == copies_->end() ? nullptr : *found;
}

void service::set_renamed(current_names all) {
  const std::scoped_lock lock{mutex_};
  renamed_ = std::move(all);
}

current_names service::renamed() const {
  const std::scoped_lock lock{mutex_};
  return renamed_;
}

void service::set_users(target_users all) {
  const std::scoped_lock lock{mutex_};
  users_ = std::move(all);
}

target_users service::users() const {
  const std::scoped_lock lock{mutex_};
  return users_;
}

tl::expected<pb::StoreReport, error> service::ask(const pb::StoreErrand& request,
                                                  const std::string& caller,
                                                  target_request_info info) {
  const std::scoped_lock lock{mutex_};
  info.cluster = settings_.here.cluster;
  info.targets = targets_;
  info.renamed = renamed_;
  info.users = users_;
  info.data_dir = settings_.here.data_dir;
  return requests_.ask(request, caller, std::move(info));
}

pb::StoreReport service::take_choice(const pb::BackupFetch& wanted) {
  const std::scoped_lock lock{mutex_};
  return requests_.take_choice(wanted);
}

// ---------------------------------------------------------------- worker thread

std::optional<assignment> service::next() {
  std::unique_lock lock{mutex_};
  while (worker_.wait(lock, worker::forever, [this] { return next_ || may_have_unlisted_; })) {
    if (!std::exchange(may_have_unlisted_, false)) return std::exchange(next_, std::nullopt);
    lock.unlock();
    delete_unlisted_copies();
    lock.lock();
  }
  return std::nullopt;
}

/// A state that was restored from a backup lacks the newest copies of its former cluster. They may
/// be all that is left of a site, so they are kept.
void service::delete_unlisted_copies() {
  std::set<std::string> listed;
  {
    const std::scoped_lock lock{mutex_};
    if (!copies_) return;
    for (const auto& one : *copies_) listed.insert(one->directory());
  }
  if (!listed.insert(proposed_directory_).second) proposed_directory_.clear();
  const auto& data_dir = settings_.here.data_dir;
  auto pools = disks::linked_pools(data_dir);
  pools.emplace_back();
  background pace;
  for (const auto& pool : pools)
    for (const auto& name : names_in(copies_directory(data_dir, pool)))
      if (!listed.contains(name) &&
          (name.starts_with(hex_digits(settings_.here.cluster)) || own_directories_.contains(name)))
        remove_tree(copies_directory(data_dir, pool) + "/" + name, worker_.stop_flag(), pace);
  own_directories_ = std::move(listed);
}

bool service::is_assigned(const pb::Run& run) const {
  return !worker_.is_stopping() && run_ == run.id();
}

bool service::wait_while_assigned(const pb::Run& run, std::chrono::milliseconds time) {
  std::unique_lock lock{mutex_};
  return worker_.wait(lock, time, [&] { return !is_assigned(run); }) && is_assigned(run);
}

void service::work() {
  const background low_priority;
  drop_capabilities();
  remove_run_files(settings_.here.data_dir);
  while (const auto taken = next()) {
    const auto& run = taken->run;
    while (!has_lease() && wait_while_assigned(run, lease_poll_interval)) {
    }
    const auto log = settings_.log.about(subject_of(run));
    if (!is_following(taken->policy)) log.info("starting task " + std::to_string(run.id()));
    pb::Command c;
    auto& end = *c.mutable_run_end();
    end = attempt(*taken);
    proposed_directory_ = end.copy().directory();
    end.set_id(run.id());
    end.set_node(run.node());
    if (const auto& text = end.error() != 0 ? end.said() : end.warning(); !text.empty())
      log.warn(text);
    if (end.has_copy()) log.info("fetched " + format_size(end.read_bytes()) + " for a new copy");
    for (bool again = is_assigned(run); again;
         again = wait_while_assigned(run, settings_.report_interval))
      settings_.propose(c);
    if (run.kind() == pb::Run::REFRESH && !worker_.is_stopping()) delete_unlisted_copies();
  }
}

pb::RunEnd service::attempt(const assignment& work) {
  using clock = std::chrono::steady_clock;
  const auto& run = work.run;
  std::atomic<bool> lost_lease{false};  // never reset; also accessed by the snapshot thread
  const auto until = clock::now() + std::chrono::seconds{run.limit_seconds()};
  const auto is_overdue = [&] { return run.limit_seconds() != 0 && clock::now() >= until; };
  const std::function<bool()> should_continue = [&] {
    if (!has_lease()) lost_lease = true;
    return is_assigned(run) && !cancelled_ && !lost_lease && !is_overdue();
  };
  std::atomic<clock::time_point> last_report{clock::now()};
  const watcher watch = [&](pb::Task::Step step, std::uint64_t done, std::uint64_t total) {
    if (run.kind() == pb::Run::BACKUP &&
        clock::now() - last_report.load() >= settings_.report_interval) {
      last_report = clock::now();
      pb::Command c;
      c.mutable_task_say()->set_id(run.id());
      auto& progress = *c.mutable_task_say()->mutable_progress();
      progress.set_step(step);
      progress.set_done(done);
      progress.set_total(total);
      settings_.propose(std::move(c));
    }
    return should_continue();
  };
  auto end = execute_run(work, settings_.here, watch, should_continue);
  if (end.error() == 0 || should_continue()) return end;
  end.set_error(static_cast<std::uint32_t>(lost_lease ? errc::unavailable : errc::cancelled));
  end.set_said(lost_lease ? "the node lost contact with the cluster" : "the run was stopped");
  end.set_overdue(!lost_lease && is_overdue());
  if (end.overdue()) end.set_said("the run was stopped at its time limit");
  return end;
}

}  // namespace blixard::backups
