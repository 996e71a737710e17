// Finds what needs a person (notifications.hpp). Only the leader runs this code, outside `apply`,
// so it may change between versions.
#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/alerts.hpp"
#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/drains.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t certificate_warning_seconds = 14 * 86'400;
/// Longer than a VM waits for --after, and than most images take to arrive.
constexpr std::int64_t slow_start_ms = 15 * 60'000;

class problem_search {
 public:
  problem_search(const machine::tables& t, const node_observer& observer, std::int64_t now_ms)
      : t_(t),
        nodes_(t.vms_and_nodes.inventory()),
        names_(names_of(nodes_)),
        observer_(observer),
        now_ms_(now_ms) {}

  std::map<std::string, pb::Alert> run() {
    nodes_.nodes.for_each([&](const node_usage& n) { check_node(*n.info); });
    t_.vms_and_nodes.vms().for_each([&](const vm_item& i) { check_vm(*i.vm); });
    t_.vms_and_nodes.detached_disks().items().for_each([&](const disk_table::item& i) {
      const auto& disk = i.message->disk();
      check_replicas("disk ", {tenant_of_disk(*i.message), disk.name()}, disk, i.message->copies());
      check_damage("disk ", {tenant_of_disk(*i.message), disk.name()}, disk.differs(),
                   i.message->verified());
    });
    std::get<coverage_table>(t_.all).frozen().items.for_each(
        [&](const coverage_table::rows::item& i) { check_backup(*i.message); });
    if (const auto* m = last_maintenance(t_);
        m != nullptr && m->status() == pb::Maintenance::FAILED)
      add(alert_kinds::maintenance_failed, "maintenance", {.node = current_node_of(*m)},
          with_cause("the maintenance has stopped", m->failure()));
    return std::move(out_);
  }

 private:
  struct subject {
    std::string tenant = {};
    std::string name = {};
    std::uint64_t node = 0;

    [[nodiscard]] std::string text() const {
      return tenant == default_tenant ? name : tenant + "/" + name;
    }
  };

  void add(const alert_kind& kind, std::string key, const subject& about, const std::string& text) {
    auto& alert = out_[key];
    alert.set_key(std::move(key));
    alert.set_kind(std::string{kind.name});
    alert.set_severity(kind.severity);
    alert.set_tenant(about.tenant);
    alert.set_name(about.name);
    alert.set_node(about.node);
    alert.set_text(describe::bounded(text, alert_text_max_bytes));
  }
  [[nodiscard]] std::string with_cause(const std::string& text, const reason& why) const {
    const auto cause = describe::sentence_for(why, limits::level, names_);
    return cause.empty() ? text : text + ": " + cause;
  }
  [[nodiscard]] bool is_open(const std::string& key) const {
    return std::get<alert_table>(t_.all).find(key) != nullptr;
  }

  /// A planned absence is no problem. But it does not resolve one, and it ends with a failure of
  /// the maintenance.
  [[nodiscard]] bool is_excused(const pb::Node& node) const {
    const auto* m = last_maintenance(t_);
    return is_expected_back(node, now_ms_) &&
           !is_open("node/" + std::to_string(node.id()) + "/down") &&
           !(m != nullptr && m->status() == pb::Maintenance::FAILED &&
             current_node_of(*m) == node.id());
  }

  void check_node(const pb::Node& node) {
    if (node.removed()) return;
    const auto key = "node/" + std::to_string(node.id());
    const auto name = "node " + names_(node.id());
    const subject about{.node = node.id()};
    const auto state =
        condition_of(node, observer_ ? observer_(node_id{node.id()}) : node_observation{});
    if (state == condition::down && !is_excused(node))
      add(alert_kinds::node_down, key + "/down", about, name + " is down");
    if (node.disk_full())
      add(alert_kinds::node_disk_full, key + "/disk", about,
          name +
              (node.read_only() ? " cannot write to its data directory" : " is out of disk space"));
    if (node.certificate_ends() != 0 &&
        node.certificate_ends() - now_ms_ / 1000 < certificate_warning_seconds)
      add(alert_kinds::certificate_expiring, key + "/certificate", about,
          "the certificate of " + name + " expires " + format_utc(node.certificate_ends() * 1000));
    for (const auto& pool : node.pools()) {
      const subject of_pool{.name = shown_pool(pool.name()), .node = node.id()};
      const auto where = "pool " + of_pool.name + " on " + name;
      if (pool.is_filling())
        add(alert_kinds::pool_filling, key + "/filling/" + of_pool.name, of_pool,
            where + " is nearly full");
      if (!pool.problem().empty())
        add(alert_kinds::pool_unavailable, key + "/pool/" + of_pool.name, of_pool,
            where + " is unavailable: " + pool.problem());
    }
  }

  /// A VM's open alerts last until all its troubles are over, because a crash loop goes through
  /// several.
  void check_vm(const pb::Vm& vm) {
    if (vm.desired() == pb::DESIRED_DELETED || vm.has_test()) return;
    const auto about = [&] { return subject{vm.spec().tenant(), vm.spec().name(), vm.node()}; };
    const auto report = [&](const alert_kind& kind, const char* what, const reason& why) {
      for (const auto& each :
           {alert_kinds::vm_failed, alert_kinds::vm_pending, alert_kinds::vm_unhealthy})
        if (auto key = std::string{each.name} + "/" + std::to_string(vm.id());
            each.name == kind.name || is_open(key))
          add(each, std::move(key), about(), with_cause("VM " + about().text() + what, why));
    };
    if (!vm.disks().empty() && can_be_replicated(vm))
      check_replicas("VM ", about(), vm.disks(0), vm.spec().copies());
    if (vm.has_verified() && nodes_.level >= stored_checksums_level)
      check_damage("VM ", about(), has_unrepaired_difference(vm), vm.verified());
    if (vm.desired() == pb::DESIRED_STOPPED) return;
    const bool is_starting = vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_STARTING;
    if (vm.phase() == pb::PHASE_FAILED)
      report(alert_kinds::vm_failed, " has failed", why_of(vm));
    else if (vm.phase() == pb::PHASE_PENDING)
      report(alert_kinds::vm_pending, " is waiting for a node", why_of(vm));
    else if (is_starting && now_ms_ - vm.phase_ms() > slow_start_ms)
      report(alert_kinds::vm_pending, " has not started", why_of(vm));
    else if (vm.health() == pb::HEALTH_UNWELL)
      report(alert_kinds::vm_unhealthy, " is unhealthy", vm.health_why());
  }

  /// A replica that is being created for the first time is no loss. But once redundancy is lost, it
  /// stays lost until the replacement is in sync.
  void check_replicas(const char* noun, const subject& about, const pb::Disk& disk,
                      std::uint32_t configured) {
    std::uint32_t good = 0;
    bool has_lost_one = false;
    for (const auto& copy : disk.copies()) {
      const auto* n = nodes_.find(node_id{copy.node()});
      const auto now = usability_of(nodes_, disk, copy);
      if (is_readable(now) || (n != nullptr && is_excused(*n->info)))
        ++good;
      else
        has_lost_one = has_lost_one || now != pb::Disk::OUT_OF_DATE || copy.stamp() != 0;
    }
    const auto wanted =
        configured != 0 ? configured : static_cast<std::uint32_t>(disk.copies_size());
    if (good >= wanted || wanted < 2) return;
    auto key = "replicas/" + about.tenant + "/" + about.name;
    if (has_lost_one || is_open(key))
      add(alert_kinds::redundancy_lost, std::move(key), about,
          noun + about.text() + " has " + std::to_string(good) + " of " + std::to_string(wanted) +
              " replicas in sync");
  }

  /// Repaired damage is a problem for a day, because the drive that caused it is still in use.
  void check_damage(const char* noun, const subject& about, bool differs,
                    const pb::Verified& found) {
    constexpr std::int64_t day_ms = 86'400'000;
    if (!differs && (found.repaired_ms() == 0 || now_ms_ - found.repaired_ms() >= day_ms)) return;
    add(alert_kinds::disk_damaged, "damage/" + about.tenant + "/" + about.name, about,
        noun + about.text() +
            (differs ? " has replicas that differ or cannot be read"
                     : " had damage in a replica, which was repaired; check the drive") +
            ": see `event list`");
  }

  void check_backup(const pb::Cover& row) {
    const bool has_failed = row.has_failure() && !row.owed();
    const bool test_has_failed = row.test().verdict() == pb::BackupTest::FAILED;
    if (!row.has_failure() && !test_has_failed && row.late_ms() == 0) return;
    const auto key = "backup/" + row.key();
    const auto* policy = std::get<policy_table>(t_.all).find(row.policy());
    if (policy == nullptr || policy->paused()) return;
    const subject about{row.tenant(), row.vm()};
    const auto what =
        std::string{policy->action() == pb::Policy::SNAPSHOT ? "the snapshot of "
                                                             : "the backup of "} +
        (row.vm_id() == 0 ? "the cluster state" : noun_of_vm(row.vm_id()) + " " + about.text()) +
        " by policy " + row.policy();
    // An attempt that will be repeated is no problem yet, but does not resolve an earlier failure.
    if (has_failed || (row.has_failure() && is_open(key + "/failed")))
      add(alert_kinds::backup_failed, key + "/failed", about,
          with_cause(what + " has failed", row.failure()));
    if (row.late_ms() != 0)
      add(alert_kinds::backup_late, key + "/late", about, what + " is overdue");
    if (test_has_failed)
      add(alert_kinds::backup_test_failed, key + "/test", about,
          with_cause(what + " has failed its restore test", row.test().why()));
  }

  const machine::tables& t_;
  const inventory& nodes_;
  const describe::namer names_;
  const node_observer& observer_;
  const std::int64_t now_ms_;
  std::map<std::string, pb::Alert> out_;
};

}  // namespace

std::map<std::string, pb::Alert> find_problems(const machine::tables& t,
                                               const node_observer& observer, std::int64_t now_ms) {
  return problem_search{t, observer, now_ms}.run();
}

}  // namespace blixard::state
