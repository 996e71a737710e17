// `backup restore --all`, `--label` and `--tenant`: brings back the VMs of a lost site.
//
//   cluster status ─► vm list ─► the target's repositories ─► the manifest of each missing VM
//     ─► network list, rule list ─► create networks and rules ─► one job per VM, by priority ─►
//     results
//
// The nodes do the work, as for a single VM (backup_fetch.cpp). The command can be repeated at any
// time: it skips the VMs that exist, and sends each job to the same node again, which recognises
// it.
#include <algorithm>
#include <deque>
#include <iterator>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// A node handles four requests for targets at a time.
constexpr std::size_t restores_at_once = 4;
constexpr std::size_t skipped_manifests_max = 8;
constexpr std::uint32_t restore_poll_ms = 200;
/// A VM whose last backup is this much older than the newest was probably deleted. It stays
/// stopped.
constexpr std::int64_t outdated_after_ms = std::int64_t{8} * 24 * 3'600'000;

struct site_vm {
  std::string tenant;
  std::string name;
  bool replaces = false;  // the VM exists, but its disks are lost
  bool is_skipped =
      false;  // it exists; its manifest only shows how recent the target's backups are
  std::string missing_rule = {};  // a rule of its backup that this cluster does not get
  std::string new_name = {};      // of an unattached disk whose name a restored VM's disk has
  pb::StoredBackup backup = {};
  archive::manifest manifest = {};
  std::optional<command_result> result = {};  // set once nothing is left to do

  [[nodiscard]] std::string shown() const { return shown_name(tenant, name); }
  [[nodiscard]] std::uint32_t priority() const {
    return manifest.spec.has_priority() ? manifest.spec.priority() : default_priority;
  }
};

struct existing_vm {
  std::string tenant;
  google::protobuf::RepeatedPtrField<pb::Label> labels;
  bool has_lost_disks = false;
};

/// The work in progress for one VM: reading its manifest, restoring it, or showing the result.
struct site_worker {
  site_vm* vm = nullptr;
  std::optional<target_request> listing = {};
  std::optional<node_job> job = {};
};

bool has_same_addresses(const pb::Network& a, const pb::Network& b) {
  return a.subnet() == b.subnet() && a.bridge() == b.bridge() && a.vlan() == b.vlan();
}

bool has_same_firewall(const pb::Network& a, const pb::Network& b) {
  return has_firewall(a) == has_firewall(b) && policy_of(a, false) == policy_of(b, false) &&
         policy_of(a, true) == policy_of(b, true);
}

bool is_same_rule(pb::Rule a, pb::Rule b) {
  for (auto* rule : {&a, &b}) {
    rule->clear_created_ms();
    rule->clear_warning();
  }
  return a.SerializeAsString() == b.SerializeAsString();
}

/// The default network always exists, so it is changed instead.
pb::Command network_command_of(pb::Network network) {
  pb::Command out;
  if (network.name() == default_network) {
    using N = pb::Network;
    for (const std::uint32_t field : {N::kSubnetFieldNumber, N::kDnsFieldNumber, N::kNatFieldNumber,
                                      N::kReservedFieldNumber, N::kTenantsFieldNumber})
      out.mutable_network_set()->add_fields(field);
    if (network.inbound() != pb::TRAFFIC_DEFAULT || network.outbound() != pb::TRAFFIC_DEFAULT)
      for (const auto field : {N::kInboundFieldNumber, N::kOutboundFieldNumber})
        out.mutable_network_set()->add_fields(field);
    *out.mutable_network_set()->mutable_network() = std::move(network);
    return out;
  }
  if (network.vlan() != 0)
    network.set_bridge(network.bridge() + "/" + std::to_string(network.vlan()));
  *out.mutable_network_create() = std::move(network);
  return out;
}

class site_restore final : public procedure {
 public:
  explicit site_restore(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), stores_(plan.timeout_ms) {}

  task::step start(task_clock /*now*/) override {
    const auto first = build::restore_all(inv_, context({}));
    if (!first) return finish_with(first.error());
    const auto target = target_of(inv_, from_flag.name);
    if (!target) return finish_with(target.error());
    target_ = *target;
    (void)build::add_constraints(inv_, "--label", labels_);
    return counted(send_one(first));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    return counted(take_reply(r, now, which));
  }

  task::step on_timer(task_clock now) override {
    return counted(stage_ == stage::stores ? stores_.on_timer() : next_round(now));
  }

  std::vector<request> cleanup_requests() override {
    std::vector<request> out;
    for (const auto& worker : workers_)
      if (worker.job) std::ranges::move(worker.job->cleanup_requests(), std::back_inserter(out));
    return out;
  }

  [[nodiscard]] std::string background_hint() const override {
    if (stage_ != stage::restores) return {};
    return "the restores that have begun continue: run the same command again for the others";
  }

 private:
  enum class stage : std::uint8_t {
    status,
    vms,
    stores,
    manifests,
    networks,
    rules,
    settings,
    restores
  };

  [[nodiscard]] request_context context(task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = timeout_ms_;
    return c;
  }

  task::step counted(task::step next) {
    requests_sent_ += next.send.size();
    if (!notes_.empty())
      next.note = std::exchange(notes_, {}) + (next.note.empty() ? "" : "\n" + next.note);
    if (next.result) next.result->warnings = warnings_;
    return next;
  }

  void add_note(const std::string& text) {
    notes_ += (notes_.empty() ? "" : "\n") + printable(text);
  }

  void add_warning(const std::string& text) {
    add_note(text);
    warnings_.push_back(text);
  }

  task::step take_reply(const reply& r, task_clock now, std::size_t which) {
    switch (stage_) {
      case stage::status:
        return on_status(result_of(r), now);
      case stage::vms:
        return on_vms(r, now);
      case stage::stores:
        if (auto next = stores_.on_reply(r)) return std::move(*next);
        return on_stores(stores_.end(), now);
      case stage::networks:
        return on_networks(result_of(r), now);
      case stage::rules:
        return on_rules(r, now);
      case stage::settings:
        return on_setting(result_of(r), now);
      case stage::manifests:
      case stage::restores:
        break;
    }
    on_worker_reply(*std::next(workers_.begin(), static_cast<std::ptrdiff_t>(which - round_begin_)),
                    r);
    if (--round_replies_left_ != 0) return {.what = task::step::kind::send};
    return {.what = task::step::kind::wait, .wait_ms = restore_poll_ms, .progress = progress()};
  }

  // ---------------------------------------------------------------- what is missing

  task::step on_status(command_result got, task_clock now) {
    if (!got.ok()) return finish_with(std::move(got));
    for (const auto& m : got.answer->status().members()) {
      if (m.role() != "witness" && m.state() == "ready") ready_nodes_.push_back(m.id());
      if (is_healthy_state(m.state())) nodes_up_.insert(m.id());
    }
    stage_ = stage::vms;
    return vm_pages_.ask(now, timeout_ms_);
  }

  [[nodiscard]] bool has_lost_disks(const pb::Vm& vm) const {
    const auto is_reachable = [this](const auto& c) {
      return holds_the_data(c) && nodes_up_.contains(c.node());
    };
    const auto is_missing = [](const pb::Disk& d) {
      return d.has_survey() && d.survey().held().empty();
    };
    return !vm.disks().empty() && !vm.disks(0).copies().empty() &&
           (std::ranges::any_of(vm.disks(),
                                [&](const pb::Disk& d) {
                                  return std::ranges::none_of(d.copies(), is_reachable);
                                }) ||
            std::ranges::all_of(vm.disks(), is_missing));
  }

  task::step on_vms(const reply& r, task_clock now) {
    const bool is_last = vm_pages_.take(r);
    if (!vm_pages_.page().ok()) return finish_with(vm_pages_.page());
    for (const auto& vm : vm_pages_.page().answer->vms().vms())
      existing_.emplace(shown_name(vm.spec()),
                        existing_vm{vm.spec().tenant(), vm.spec().labels(), has_lost_disks(vm)});
    if (!is_last) return vm_pages_.ask(now, timeout_ms_);
    stage_ = stage::stores;
    auto wanted = request_for_target();
    wanted.mutable_list()->set_tenant(inv_.value("--tenant").value_or(""));
    return stores_.start(std::move(wanted));
  }

  [[nodiscard]] pb::StoreErrand request_for_target() const {
    pb::StoreErrand out;
    if (!target_.url().empty()) *out.mutable_target() = target_;
    return out;
  }

  task::step on_stores(const command_result& got, task_clock now) {
    if (!got.ok()) return finish_with(got);
    for (const auto& note : got.answer->store_report().notes()) add_warning(note);
    std::set<std::string> seen;
    name_list kept;
    name_list lost;
    std::size_t skipped = 0;
    for (const auto& store : got.answer->store_report().stores()) {
      site_vm vm{store.tenant(), store.vm()};
      if (vm.name.empty() || !seen.insert(vm.shown()).second) continue;
      const auto known = existing_.find(vm.shown());
      if (known != existing_.end()) {
        vm.replaces = known->second.has_lost_disks && inv_.has("--replace");
        vm.is_skipped = !vm.replaces;
        if (vm.is_skipped) (known->second.has_lost_disks ? lost : kept).add(vm.shown());
      }
      if (!vm.is_skipped || ++skipped <= skipped_manifests_max) vms_.push_back(std::move(vm));
    }
    if (seen.empty())
      return finish_with(
          make_error(errc::not_found, "there are no backups of VMs", "see `backup list`"));
    if (!kept.empty()) add_note("skipped, because they exist: " + kept.text());
    if (!lost.empty())
      add_warning("skipped, although no node with their disks is up: " + lost.text() +
                  "; --replace --accept-loss restores them");
    stage_ = stage::manifests;
    return next_round(now);
  }

  void on_manifest(site_vm& vm, const command_result& got) {
    if (!got.ok()) {
      vm.result = got;
      return;
    }
    const auto& report = got.answer->store_report();
    auto parsed = archive::parse_manifest(report.manifest(), {});
    if (!parsed || report.backups().empty()) {
      vm.result = result_of(
          make_error(errc::invalid_state, "the manifest of its newest backup is damaged"));
      return;
    }
    vm.backup = report.backups(0);
    vm.manifest = std::move(*parsed);
    newest_ms_ = std::max(newest_ms_, vm.backup.taken_ms());
  }

  /// A disk may be in the backup of a VM too. If that is newer, the disk has been attached since.
  void resolve_disk_names() {
    std::map<std::string, std::int64_t> attached_ms;  // by shown name
    for (const auto& vm : vms_)
      for (const auto& file : vm.manifest.files)
        if (auto& newest = attached_ms[shown_name(vm.tenant, file.disk)]; !file.disk.empty())
          newest = std::max(newest, vm.backup.taken_ms());
    std::erase_if(vms_, [&](const site_vm& vm) {
      return vm.manifest.is_disk && attached_ms[vm.shown()] > vm.backup.taken_ms();
    });
    for (auto& vm : vms_)
      if (vm.manifest.is_disk && attached_ms[vm.shown()] != 0)
        vm.new_name = derived_name(vm.name, "detached");
  }

  // ---------------------------------------------------------------- networks and rules

  task::step on_all_manifests(task_clock now) {
    std::erase_if(vms_, [this](const site_vm& vm) {
      return vm.is_skipped || (!vm.result && !satisfies(vm.manifest.spec.labels(), labels_));
    });
    resolve_disk_names();
    // This cluster would have gone on backing up a VM that had not been deleted.
    if (std::ranges::any_of(vms_, [](const site_vm& vm) { return vm.backup.store().is_ours(); }))
      newest_ms_ = std::max(newest_ms_, now.wall_ms);
    stage_ = stage::networks;
    pb::Query q;
    q.mutable_network_list();
    return send_one(build::make_request(frame_kind::query, q, context(now)));
  }

  /// A network is taken from the newest backup that has it. The default network is changed only in
  /// an empty cluster, and only if nobody has chosen its subnet.
  task::step on_networks(command_result got, task_clock now) {
    if (!got.ok()) return finish_with(std::move(got));
    const auto& present = got.answer->networks().items();
    std::ranges::stable_sort(vms_, std::greater{},
                             [](const site_vm& vm) { return vm.backup.taken_ms(); });
    std::set<std::string> seen;
    for (const auto& vm : vms_)
      for (const auto& network : vm.manifest.networks) {
        if (vm.replaces || !seen.insert(network.name()).second) continue;
        const auto known = std::ranges::find(present, network.name(), &pb::Network::name);
        if (known != present.end() && has_same_addresses(*known, network) &&
            has_same_firewall(*known, network))
          continue;
        if (known == present.end() || (network.name() == default_network && existing_.empty() &&
                                       known->subnet() == default_subnet))
          settings_.emplace_back("network " + network.name(), network_command_of(network));
        else
          add_warning("network " + network.name() +
                      " exists with other addresses or policies than in the backups");
      }
    stage_ = stage::rules;
    return rule_pages_.ask(now, timeout_ms_);
  }

  /// An outdated backup gives no rules, because they may have been deleted since. A VM that is
  /// replaced has its rules already.
  task::step on_rules(const reply& r, task_clock now) {
    const bool is_last = rule_pages_.take(r);
    if (!rule_pages_.page().ok()) return finish_with(rule_pages_.page());
    for (const auto& rule : rule_pages_.page().answer->rules().items()) rules_[rule.name()] = rule;
    if (!is_last) return rule_pages_.ask(now, timeout_ms_);
    for (auto& vm : vms_)
      for (const auto& rule : vm.manifest.rules)
        if (!vm.replaces && !is_outdated(vm) && !plan_rule(rule)) vm.missing_rule = rule.name();
    plan_services();
    std::ranges::stable_sort(vms_, std::greater{}, &site_vm::priority);
    stage_ = stage::settings;
    return next_setting(now);
  }

  /// Leaves out a service that would select existing VMs, or whose address another cluster may
  /// hold.
  void plan_services() {
    std::set<std::string> seen;
    for (const auto& vm : vms_)
      for (const auto& service : vm.manifest.services) {
        if (vm.replaces || is_outdated(vm) || !seen.insert(service.key()).second) continue;
        const auto is_affected = [&service](const auto& named) {
          return named.second.tenant == service.tenant() &&
                 satisfies(named.second.labels, service.selector());
        };
        const auto what = "service " + shown_name(service.tenant(), service.name());
        if (std::ranges::any_of(existing_, is_affected)) continue;
        if (!service.address().empty() && may_run_elsewhere(vm))
          add_warning(what + " is not restored: another cluster may hold its address");
        else
          *settings_.emplace_back(what, pb::Command{}).second.mutable_service_create() = service;
      }
  }

  /// Returns false if another rule has the name, or if the rule would affect an existing VM.
  bool plan_rule(const pb::Rule& rule) {
    if (const auto known = rules_.find(rule.name()); known != rules_.end())
      return is_same_rule(known->second, rule);
    const auto is_affected = [&rule](const auto& named) {
      return named.second.tenant == rule.to_tenant() && satisfies(named.second.labels, rule.to());
    };
    if (std::ranges::any_of(existing_, is_affected)) return false;
    rules_[rule.name()] = rule;
    *settings_.emplace_back("rule " + rule.name(), pb::Command{}).second.mutable_rule_create() =
        rule;
    return true;
  }

  task::step next_setting(task_clock now) {
    if (!settings_.empty())
      return send_one(build::propose(frame_kind::command, settings_.front().second, context(now)));
    stage_ = stage::restores;
    next_vm_ = 0;
    return next_round(now);
  }

  /// No VM is restored without its rules, which could leave it open to anyone.
  task::step on_setting(command_result got, task_clock now) {
    const auto what = std::move(settings_.front().first);
    const bool is_service = settings_.front().second.has_service_create();
    settings_.pop_front();
    if (got.ok()) add_note("restored " + what);
    if (!got.ok() && is_service) add_warning(what + " is not restored: " + got.failure.message);
    if (got.ok() || is_service || got.failure.code == errc::already_exists)
      return next_setting(now);
    got.failure.message = "cannot restore " + printable(what) + ": " + got.failure.message;
    got.failure.hint = "create it under that name, and run the command again";
    return finish_with(got.failure);
  }

  // ---------------------------------------------------------------- the VMs

  [[nodiscard]] bool is_outdated(const site_vm& vm) const {
    return newest_ms_ - vm.backup.taken_ms() > outdated_after_ms;
  }

  [[nodiscard]] bool may_run_elsewhere(const site_vm& vm) const {
    return !vm.backup.store().is_ours() && !inv_.has("--others-are-off");
  }

  /// Returns why a VM that was running is not started, or an empty string.
  [[nodiscard]] std::string why_stopped(const site_vm& vm) const {
    if (may_run_elsewhere(vm))
      return "it may still run in cluster " + hex_digits(vm.backup.store().cluster());
    if (!vm.missing_rule.empty())
      return "its rule " + vm.missing_rule +
             " was not restored: that name is taken, or the rule would affect existing VMs";
    return is_outdated(vm) ? "it may have been deleted long ago" : "";
  }

  task::step begin_restore(site_worker& worker) {
    auto& vm = *worker.vm;
    pb::JobStart what;
    what.set_lasts(true);
    auto& fetch = *what.mutable_restore();
    fetch.set_tenant(vm.tenant);
    fetch.set_vm(vm.name);
    fetch.set_store(vm.backup.store().path());
    if (!target_.url().empty()) *fetch.mutable_from() = target_;
    auto& options = *fetch.mutable_restore();
    options.set_stopped(inv_.has("--stopped") || !vm.manifest.was_running ||
                        !why_stopped(vm).empty());
    options.set_name(vm.new_name);
    options.set_no_publish(inv_.has("--no-publish"));
    options.set_replace(vm.replaces);
    options.set_accept_loss(vm.replaces);
    const node_id node{
        ready_nodes_.empty() ? 0 : ready_nodes_[hash_text(vm.shown()) % ready_nodes_.size()]};
    return worker.job.emplace("restore of " + vm.shown(), timeout_ms_).start(std::move(what), node);
  }

  task::step begin_work(site_worker& worker) {
    if (stage_ == stage::restores) return begin_restore(worker);
    auto wanted = request_for_target();
    wanted.mutable_list()->set_tenant(worker.vm->tenant);
    wanted.mutable_list()->set_vm(worker.vm->name);
    wanted.mutable_list()->set_newest(true);
    return worker.listing.emplace(timeout_ms_).start(std::move(wanted));
  }

  task::step continue_work(site_worker& worker, task_clock now) const {
    if (worker.listing) return worker.listing->on_timer();
    if (worker.job) return worker.job->on_timer();
    const auto& vm = *worker.vm;
    return send_one(build::show_vm_or_disk(vm.tenant, vm.new_name.empty() ? vm.name : vm.new_name,
                                           vm.manifest.is_disk, context(now)));
  }

  /// Sends one request for each worker. The next round begins when all are answered.
  task::step next_round(task_clock now) {
    std::erase_if(workers_, [](const site_worker& worker) { return worker.vm == nullptr; });
    task::step out{.what = task::step::kind::send};
    for (auto& worker : workers_)
      out.send.push_back(std::move(continue_work(worker, now).send.front()));
    for (; workers_.size() < restores_at_once && next_vm_ < vms_.size(); ++next_vm_)
      if (!vms_[next_vm_].result)
        out.send.push_back(std::move(
            begin_work(workers_.emplace_back(site_worker{&vms_[next_vm_]})).send.front()));
    if (out.send.empty())
      return stage_ == stage::manifests ? on_all_manifests(now) : finish_with(outcome());
    round_begin_ = requests_sent_;
    round_replies_left_ = out.send.size();
    return out;
  }

  void on_worker_reply(site_worker& worker, const reply& r) {
    auto& vm = *worker.vm;
    if (worker.listing) {
      if (worker.listing->on_reply(r)) return;
      on_manifest(vm, worker.listing->end());
    } else if (!worker.job) {
      vm.result = result_of(r);
    } else if (const auto next = worker.job->on_reply(r)) {
      if (!next->progress.empty()) last_progress_ = next->progress;
      return;
    } else if (worker.job->end().failure.code == errc::already_exists) {
      // An interrupted run of this command may have finished it just now.
      add_note("skipped " + vm.shown() + ": " + worker.job->end().failure.message);
      return worker.job.reset();
    } else if (!worker.job->end().ok()) {
      vm.result = worker.job->end();
    } else {
      note_restore(vm, worker.job->end().answer->job().fetched());
      return worker.job.reset();
    }
    worker.vm = nullptr;
  }

  void note_restore(const site_vm& vm, const pb::BackupFetched& fetched) {
    const auto why = vm.manifest.was_running && !inv_.has("--stopped") ? why_stopped(vm) : "";
    const auto remarks = (fetched.note().empty() ? "" : "; " + fetched.note()) +
                         (why.empty() ? "" : "; not started, because " + why);
    const auto text =
        vm.shown() + ": restored from the backup of " + format_utc(fetched.taken_ms()) + remarks;
    if (remarks.empty())
      add_note(text);
    else
      add_warning(text);
    last_progress_.clear();
  }

  [[nodiscard]] std::string progress() const {
    const auto is_busy = [](const site_worker& worker) { return worker.vm != nullptr; };
    const auto done = next_vm_ - static_cast<std::size_t>(std::ranges::count_if(workers_, is_busy));
    const auto count = std::to_string(done) + " of " + std::to_string(vms_.size());
    if (stage_ == stage::manifests) return "reading the backups: " + count;
    return count + " VMs done" + (last_progress_.empty() ? "" : "; " + last_progress_);
  }

  command_result outcome() {
    if (vms_.empty()) return result_of_text("there is nothing to restore\n");
    std::vector<command_result> all;
    for (auto& vm : vms_) all.emplace_back(std::move(*vm.result)).about = vm.shown();
    return result_of_each(std::move(all));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  pb::BackupTarget target_;  // empty for the cluster's own targets
  build::constraints labels_;
  stage stage_ = stage::status;
  std::vector<std::uint64_t> ready_nodes_;
  std::set<std::uint64_t> nodes_up_;
  pages vm_pages_{{"vm", "list"}};
  std::map<std::string, existing_vm> existing_;  // by shown name
  std::map<std::string, pb::Rule> rules_;        // those that exist or are being created, by name
  pages rule_pages_{{"rule", "list"}};
  target_request stores_;
  std::vector<site_vm> vms_;
  std::int64_t newest_ms_ = 0;
  std::deque<std::pair<std::string, pb::Command>> settings_;  // networks, rules, services
  std::size_t next_vm_ = 0;
  std::list<site_worker> workers_;
  std::size_t requests_sent_ = 0;
  std::size_t round_begin_ = 0;  // the number of the round's first request
  std::size_t round_replies_left_ = 0;
  std::string notes_;  // not yet shown
  std::vector<std::string> warnings_;
  std::string last_progress_;
};

}  // namespace

bool restores_all(const invocation& i) {
  return i.has("--all") || i.has("--label") ||
         (i.has("--tenant") && !i.has("--vm") && i.args.empty());
}

build::result build::restore_all(const invocation& i, const request_context& c) {
  if (!i.args.empty()) return refuse("FILE cannot be combined with --all or --label");
  if (i.has("--no-wait"))
    return refuse("--no-wait works only with --vm", "the client starts one restore after another");
  for (const std::string_view flag : {"--vm", "--as", "--ip", "--port", "--taken", "--dry-run"})
    if (i.has(flag))
      return refuse(std::string{flag} +
                    " is for a single VM, not for --all, --label or a whole --tenant");
  if (i.has("--replace") != i.has("--accept-loss"))
    return refuse("for several VMs, --replace and --accept-loss go together",
                  "they replace only the disks that are lost");
  if (const auto name = i.value("--tenant"); name && !is_dns_label(*name))
    return refuse(build::quoted(*name) + " is not a name", label_hint(*name));
  constraints labels;
  return add_constraints(i, "--label", labels).map([&] { return local_status(c.timeout_ms); });
}

std::unique_ptr<procedure> make_restore_all(const procedure_plan& plan) {
  return std::make_unique<site_restore>(plan);
}

}  // namespace blixard::cli
