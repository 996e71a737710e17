#include "runtime/backups/targets/target_requests.hpp"

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "messages/domain/identity.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/first_contact.hpp"
#include "runtime/base/os/capabilities.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::backups {
namespace {

/// The maximum number of items in one response.
constexpr int listed_max = 4000;

class request_runner {
 public:
  request_runner(const pb::StoreErrand& request, const target_request_info& info,
                 const std::function<bool()>& should_continue)
      : request_(request),
        info_(info),
        options_{.should_continue = should_continue, .temporary_directory = info.data_dir} {}

  /// A listing skips a target that fails, and reports the failure in a note.
  tl::expected<pb::StoreReport, error> execute() {
    if (info_.from_copies.ended()) return compare_copy();
    const auto targets =
        request_.has_target() ? std::vector{with_secrets(request_.target())} : info_.targets;
    std::optional<error> failed;
    for (const auto& named : targets) {
      const auto done = parse_target(named.url(), named.secrets()).and_then([this](const auto& t) {
        return execute_on(t).map_error([](const error& why) { return why; });
      });
      if (done) continue;
      failed = done.error();
      // A client would take `unavailable` to mean that the node itself is unreachable.
      if (failed->code == errc::unavailable) failed->code = errc::invalid_state;
      report_.add_notes(failed->message);
      auto& unread = *report_.add_unread();
      unread.set_url(named.url());
      unread.set_message(failed->message);
      const std::string tenant{tenant_or_default(request_.list().tenant())};
      if (!is_foreign_target(info_.users, named.url(), tenant)) unread_ = failed;
    }
    if (request_.has_protect() || request_.list().newest()) {
      if (failed && candidates_.empty()) return tl::unexpected(*failed);
      if (auto done = handle_one_backup(); !done) return tl::unexpected(done.error());
      failed.reset();
    }
    const bool has_nothing = report_.stores().empty() && report_.backups().empty();
    if (failed && (has_nothing || !request_.has_list())) return tl::unexpected(*failed);
    if (request_.has_remove() && has_nothing) return tl::unexpected(nothing_deleted_error());
    std::vector<pb::StoredBackup> backups(report_.backups().begin(), report_.backups().end());
    sort_oldest_first(backups, unix_time_ms());
    report_.mutable_backups()->Assign(backups.begin(), backups.end());
    truncate_list(*report_.mutable_backups());
    truncate_list(*report_.mutable_stores());
    report_.set_ended(true);
    return report_;
  }

 private:
  /// Looks on the target for a backup that is newer than the chosen copy.
  tl::expected<pb::StoreReport, error> compare_copy() const {
    auto out = info_.from_copies;
    const auto& copy = out.backups(0);
    const auto as_error = [](const error& why) {
      return make_error(errc::invalid_state,
                        "cannot tell whether the copy is the newest backup: " + why.message,
                        "--before TIME takes it without asking the target");
    };
    const auto target = parse_target(info_.followed.url(), info_.followed.secrets());
    if (!target) return tl::unexpected(as_error(target.error()));
    std::optional<error> unread;
    const auto all =
        backups_of(*target, copy.store().tenant(), copy.store().vm(), options_, {}, &unread);
    if (!all) return tl::unexpected(as_error(all.error()));
    if (unread) return tl::unexpected(as_error(*unread));
    for (const auto& one : *all)
      if (one.good() && one.store().cluster() == copy.store().cluster()) *out.mutable_newer() = one;
    if (is_same_backup(out.newer(), copy)) out.clear_newer();
    return out;
  }

  /// Adds the stored secrets if the request names one of the cluster's targets without any.
  [[nodiscard]] pb::BackupTarget with_secrets(const pb::BackupTarget& named) const {
    const auto known = std::ranges::find(info_.targets, named.url(), &pb::BackupTarget::url);
    return named.secrets().empty() && known != info_.targets.end() ? *known : named;
  }

  template <class Items>
  void truncate_list(Items& items) {
    if (items.size() <= listed_max) return;
    report_.add_notes("only the last " + std::to_string(listed_max) + " of " +
                      std::to_string(items.size()) + " are listed");
    items.DeleteSubrange(0, items.size() - listed_max);
  }

  store::done execute_on(const backup_target& target) {
    if (request_.has_remove()) return remove(target, request_.remove());
    if (request_.has_protect() || request_.list().newest()) return collect(target);
    if (request_.has_list()) return list(target, request_.list());
    const contact_settings how{.may_create = request_.contact().may_create(),
                               .node = hex_digits(info_.cluster) + "-" + std::to_string(info_.node),
                               .is_dry_run = request_.contact().is_dry_run()};
    return contact(target, how, options_).map([&](bool created) {
      report_.set_created(created);
      report_.set_is_local(is_local_target(target, info_.data_dir));
    });
  }

  void add(pb::StoredBackup backup) {
    backup.mutable_store()->set_is_ours(backup.store().cluster() == info_.cluster);
    *report_.add_backups() = std::move(backup);
  }

  /// Returns the VM's backups, with the verdict of its last test.
  [[nodiscard]] tl::expected<std::vector<pb::StoredBackup>, failure> backups_with_verdict(
      const backup_target& target, const std::string& tenant, const std::string& vm) {
    auto all = backups_of(target, tenant_or_default(tenant), vm, options_, info_.renamed, &unread_);
    if (const auto test = info_.tests.find(target.url); all && test != info_.tests.end())
      apply_verdict(test->second, info_.cluster, info_.vm_id, *all);
    if (all) mark_earlier_vms(target, info_.cluster, info_.vm_id, info_.identity, options_, *all);
    return all;
  }

  void explain(const std::vector<pb::StoredBackup>& listed) {
    for (const auto& one : listed)
      if (one.is_of_earlier_vm())
        add_note("the backups in " + one.store().path() +
                 " belong to an earlier VM with this name");
    if (std::ranges::any_of(listed,
                            [](const auto& b) { return is_future_dated(b, unix_time_ms()); }))
      add_note(
          "a backup is dated in the future, so a clock is or was wrong; the rules for days, "
          "weeks, months and years keep that backup until its date");
  }

  store::done list(const backup_target& target, const pb::StoreErrand::Listing& wanted) {
    if (!wanted.vm().empty())
      return backups_with_verdict(target, wanted.tenant(), wanted.vm())
          .map([&](std::vector<pb::StoredBackup> all) {
            const bool is_local = !info_.accepted_urls.contains(target.url) &&
                                  is_local_target(target, info_.data_dir);
            for (auto& one : all) {
              one.set_is_local(is_local && one.store().cluster() == info_.cluster);
              if (is_within(one, 0, wanted.cluster())) add(one);
            }
            explain(all);
            if (unread_ && !std::ranges::contains(report_.notes(), unread_->message))
              add_note("some backups may be missing: " + unread_->message);
          });
    auto stores = list_stores(target, options_, info_.renamed);
    if (!stores) return tl::unexpected(stores.error());
    for (auto& one : *stores) {
      if (!info_.sees(one.tenant()) || !hex_digits(one.cluster()).starts_with(wanted.cluster()))
        continue;
      if (!wanted.tenant().empty() && wanted.tenant() != one.tenant()) continue;
      one.set_is_ours(one.cluster() == info_.cluster);
      *report_.add_stores() = std::move(one);
    }
    return {};
  }

  /// Collects the candidates for a request that is about one backup.
  store::done collect(const backup_target& target) {
    const auto of = [&](const auto& wanted) {
      return backups_with_verdict(target, wanted.tenant(), wanted.vm());
    };
    targets_.push_back(target);
    return (request_.has_protect() ? of(request_.protect()) : of(request_.list()))
        .map([this](const auto& all) {
          candidates_.insert(candidates_.end(), all.begin(), all.end());
        });
  }

  [[nodiscard]] store store_of(const pb::StoredBackup& one) const {
    return {*std::ranges::find(targets_, one.store().url(), &backup_target::url),
            one.store().path(), options_};
  }

  /// A VM keeps its UUID in another cluster, unlike a VM there that only has the same name.
  void find_newer(const pb::StoredBackup& chosen) {
    constexpr std::size_t repositories_max = 8;
    const auto uuid_in = [](const std::string& text) {
      return archive::parse_manifest(text, {}).map([](const auto& m) { return m.had.uuid(); });
    };
    std::ranges::stable_sort(candidates_, std::greater{}, &pb::StoredBackup::taken_ms);
    std::set<std::string> seen;
    for (const auto& one : candidates_) {
      if (one.taken_ms() <= chosen.taken_ms() || seen.size() == repositories_max) return;
      if (!one.good() || one.store().cluster() == chosen.store().cluster() ||
          !is_within(one, request_.list().before_ms(), {}) ||
          !seen.insert(one.store().path()).second)
        continue;
      const auto uuid = uuid_in(store_of(one).read(one, manifest_file(one)).value_or(""));
      if (uuid && *uuid != uuid_in(report_.manifest()).value_or("")) continue;
      *report_.mutable_newer() = one;
      return;
    }
  }

  /// Protects a backup, or reads its manifest. Another cluster's backup is changed only if the
  /// request names the target.
  tl::expected<void, error> handle_one_backup() {
    const auto& wanted = request_.list();
    auto matching = candidates_;
    std::erase_if(matching, [&](const auto& one) {
      return !is_within(one, wanted.before_ms(), wanted.cluster());
    });
    const auto cluster_of = [](const pb::StoredBackup& one) { return one.store().cluster(); };
    if (!wanted.cluster().empty() &&
        std::ranges::adjacent_find(matching, std::not_equal_to{}, cluster_of) != matching.end())
      return tl::unexpected(make_error(errc::invalid_argument,
                                       "--cluster: the ids of several clusters begin like that",
                                       "give the whole id: see `backup list`"));
    const auto chosen = choose_backup(
        matching, request_.has_protect() ? request_.protect().taken() : wanted.taken(),
        info_.cluster, info_.vm_id);
    if (!chosen) return tl::unexpected(chosen.error());
    const auto& where = chosen->store();
    const auto in = store_of(*chosen);
    const auto as_error = [](const error& why) {
      return make_error(why.code == errc::unavailable ? errc::invalid_state : why.code, why.message,
                        why.hint);
    };
    if (!request_.has_protect()) {
      if (auto ok = describe::check_choice(*chosen, matching, wanted.taken(), unread_);
          !ok && !wanted.is_for_test())
        return ok;
      add(*chosen);
      for (const auto& one : info_.copies)
        if (is_same_backup(one, *chosen)) *report_.mutable_backups(0)->mutable_copy() = one.copy();
      return in.read(*chosen, manifest_file(*chosen))
          .map_error(as_error)
          .map([&](std::string text) {
            report_.set_manifest(std::move(text));
            if (wanted.taken().empty()) find_newer(*chosen);
          });
    }
    if (where.cluster() != info_.cluster && !request_.has_target())
      return tl::unexpected(make_error(errc::invalid_state, "the backup belongs to another cluster",
                                       "to change it, specify --from " + where.url()));
    return in.protect(*chosen, request_.protect().on())
        .map_error(as_error)
        .map([&](pb::StoredBackup now) {
          *now.mutable_store() = where;
          add(std::move(now));
        });
  }

  /// Returns true if the repository belongs to the existing VM, so that runs may write to it.
  [[nodiscard]] bool is_in_use(const pb::BackupStore& s) const {
    return is_store_of(s, info_.cluster, info_.vm_id);
  }

  /// Deletes backups. Those of other clusters are deleted only if the request names the target, and
  /// those of an earlier VM with the same name only if it names the target or their time.
  store::done remove(const backup_target& target, const pb::StoreErrand::Removal& wanted) {
    const auto all = backups_with_verdict(target, wanted.tenant(), wanted.vm());
    if (!all) return tl::unexpected(all.error());
    // A restored VM relies on the backups from before its restore until it has a newer one.
    const bool has_written = std::ranges::any_of(
        *all, [this](const auto& b) { return b.good() && is_in_use(b.store()); });
    const auto is_needed = [&](const pb::StoredBackup& b) {
      return has_written || info_.identity.empty() ? is_in_use(b.store()) : !b.is_of_earlier_vm();
    };
    const auto last_good = std::find_if(all->rbegin(), all->rend(),
                                        [&](const auto& b) { return b.good() && is_needed(b); });
    const auto last_trusted = std::find_if(last_good, all->rend(), [&](const auto& b) {
      return b.good() && !b.damaged() && !is_suspect(b) && is_needed(b);
    });
    std::map<std::string, std::vector<pb::StoredBackup>> to_delete;  // by repository
    for (const auto& one : *all) {
      if (!wanted.all() && (wanted.taken().empty() || !was_taken(one, wanted.taken()))) continue;
      const bool is_newest = last_good != all->rend() &&
                             one.store().path() == last_good->store().path() && &one >= &*last_good;
      if (one.store().cluster() != info_.cluster && !request_.has_target())
        add_note("some backups belong to another cluster: to delete them, specify --from " +
                 target.url);
      else if (one.is_of_earlier_vm() && wanted.all() && !request_.has_target())
        add_note(
            "some backups belong to an earlier VM with this name: to delete them, specify --from " +
            target.url);
      else if (one.is_protected())
        add_note("protected backups are kept: see `help backup unprotect`");
      else if (is_newest)
        add_note("the newest good backup is kept as long as the VM exists");
      else if (wanted.all() && last_trusted != all->rend() && &one == &*last_trusted)
        add_note("the newest backup that is not suspect is kept: to delete it, specify --taken");
      else if (wanted.all() && last_trusted == all->rend() && last_good != all->rend() &&
               last_good->damaged() && is_needed(one))
        add_note("the newest backup is damaged, so older ones are kept: take a new backup first");
      else
        to_delete[one.store().path()].push_back(one);
    }
    for (const auto& in_store : to_delete) {
      const auto had = std::ranges::count_if(
          *all, [&](const pb::StoredBackup& b) { return b.store().path() == in_store.first; });
      // Runs abandon a damaged repository for one with a higher number.
      const bool is_abandoned = has_written && last_good->store().path() > in_store.first;
      const bool is_written = is_in_use(in_store.second.front().store()) && !is_abandoned;
      const bool deletes_all = had == std::ssize(in_store.second);
      if (auto done = forget(target, in_store.second, is_written, deletes_all); !done) return done;
    }
    return {};
  }

  void add_note(const std::string& why) {
    if (std::ranges::find(report_.notes(), why) == report_.notes().end()) report_.add_notes(why);
  }

  /// A run may remove any lock, so only runs prune a repository that they write to. Such a
  /// repository is not marked as emptied either, because a run in progress would not list it again.
  store::done forget(const backup_target& target, const std::vector<pb::StoredBackup>& to_delete,
                     bool is_written, bool deletes_all) {
    const auto& which = to_delete.front().store();
    const store in{target, which.path(), options_};
    std::vector<std::string> ids;
    ids.reserve(to_delete.size());
    for (const auto& one : to_delete) ids.push_back(one.id());
    if (auto done = in.forget(ids); !done) return done;
    if (info_.on_deleted) info_.on_deleted(to_delete);
    for (const auto& one : to_delete) add(one);
    if (is_written) {
      add_note("the VM's policy frees the space within a week");
      return {};
    }
    if (const auto pruned = in.prune(); !pruned)
      add_note("the space was not freed: " + pruned.error().message);
    return deletes_all ? announce(target, which, false, options_) : store::done{};
  }

  [[nodiscard]] error nothing_deleted_error() const {
    if (!report_.notes().empty())
      return make_error(errc::invalid_state, "nothing was deleted: " + report_.notes(0));
    const auto& wanted = request_.remove();
    return make_error(
        errc::not_found,
        wanted.all() ? "there is no backup of that VM" : "no backup was taken at that time",
        "see `backup list`");
  }

  const pb::StoreErrand& request_;
  const target_request_info& info_;
  const restic_options options_;
  pb::StoreReport report_;
  std::vector<backup_target> targets_;  // those that collect() has searched
  std::vector<pb::StoredBackup> candidates_;
  std::optional<error> unread_;  // a target or repository that may have further backups
};

}  // namespace

tl::expected<pb::StoreReport, error> execute_target_request(
    const pb::StoreErrand& request, const target_request_info& info,
    const std::function<bool()>& should_continue) {
  const bool is_valid = request.has_list() || (request.has_contact() && request.has_target()) ||
                        is_dns_label(request.remove().vm()) || is_dns_label(request.protect().vm());
  if (!is_valid)
    return tl::unexpected(
        make_error(errc::invalid_argument, "the request does not specify a valid operation"));
  return request_runner{request, info, should_continue}.execute();
}

tl::expected<pb::StoreReport, error> target_requests::ask(const pb::StoreErrand& request,
                                                          const std::string& caller,
                                                          target_request_info info) {
  if (const auto known = requests_.find({caller, request.id()}); known != requests_.end()) {
    known->second->asked = clock::now();
    return known->second->has_ended ? known->second->end : pb::StoreReport{};
  }
  if (request.again() || worker_.is_stopping())
    return tl::unexpected(
        make_error(errc::invalid_state, "the node was stopped meanwhile", "run the command again"));
  if (!reserve_slot()) {
    auto e =
        make_error(errc::overloaded, "this node is handling too many requests for backup targets");
    e.retry_after_ms = 1000;
    return tl::unexpected(e);
  }
  auto& fresh = *(requests_[{caller, request.id()}] = std::make_unique<one>());
  if (request.list().newest()) fresh.request = request;
  const auto started = worker_.start([this, &fresh, request, known = std::move(info)] {
    drop_capabilities();
    const bool may_create = request.contact().may_create();
    std::unique_lock turn{creation_mutex_, std::defer_lock};
    if (may_create) {
      const thread_watch::idle waiting;
      turn.lock();
    }
    fresh.end = execute_target_request(request, known, [&] {
      return !worker_.is_stopping() && (request.has_remove() || request.has_protect() ||
                                        may_create || clock::now() - fresh.asked.load() < timeout);
    });
    fresh.has_ended = true;
  });
  if (started) return pb::StoreReport{};
  requests_.erase({caller, request.id()});
  return tl::unexpected(started.error());
}

pb::StoreReport target_requests::take_choice(const pb::BackupFetch& wanted) {
  constexpr std::chrono::seconds age_max{2};
  one* newest = nullptr;
  for (const auto& [key, known] : requests_) {
    const auto& asked = known->request;
    if (!known->has_ended || !known->end || !asked.has_list() || asked.list().vm() != wanted.vm() ||
        asked.list().tenant() != wanted.tenant() || asked.target().url() != wanted.from().url() ||
        asked.target().secrets() != wanted.from().secrets())
      continue;
    known->request.Clear();
    if (newest == nullptr || known->asked.load() > newest->asked.load()) newest = known.get();
  }
  if (newest == nullptr || clock::now() - newest->asked.load() > age_max) return {};
  const auto& report = *newest->end;
  const auto& chosen = report.backups(0);
  const bool is_same = chosen.store().path() == wanted.store() && !wanted.taken().empty() &&
                       was_taken(chosen, wanted.taken());
  return is_same && report.notes().empty() ? report : pb::StoreReport{};
}

bool target_requests::reserve_slot() {
  const auto busy =
      std::ranges::count_if(requests_, [](const auto& e) { return !e.second->has_ended; });
  if (static_cast<std::size_t>(busy) >= running_max) return false;
  if (requests_.size() < known_max) return true;
  const auto oldest = std::ranges::min_element(requests_, {}, [](const auto& e) {
    return std::pair{!e.second->has_ended, e.second->asked.load()};
  });
  requests_.erase(oldest);
  return true;
}

void target_requests::stop() {
  worker_.stop();
  requests_.clear();
}

}  // namespace blixard::backups
