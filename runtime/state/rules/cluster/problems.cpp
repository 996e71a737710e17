// Finds the problems of VMs and their data, and presents the list (problems.hpp).
#include "runtime/state/rules/cluster/problems.hpp"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/disk_serial.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t one_day_ms = 86'400'000;
/// Longer than a VM waits for --after, and than most images take to arrive.
constexpr std::int64_t slow_start_ms = 15 * 60'000;

/// Returns the resources of which the tenant uses 90 % or more, separated by commas.
std::string nearly_used_up(const pb::Quota& q) {
  std::string out;
  const auto& takes = q.used().takes();
  for (const auto& [what, is_limited, limit, used] :
       {std::tuple{"VMs", q.has_vms(), q.vms(), q.used().vms()},
        {"vCPUs", q.has_vcpus(), q.vcpus(), takes.vcpus()},
        {"memory", q.has_memory_bytes(), q.memory_bytes(), takes.memory_bytes()},
        {"disk", q.has_disk_bytes(), q.disk_bytes(), takes.disk_bytes()}})
    if (is_limited && limit != 0 && used >= limit - limit / 10)
      out += (out.empty() ? "" : ", ") + std::string{what};
  return out;
}

bool may_see(const permissions& caller, const pb::Alert& problem) {
  const auto& kind = problem.kind();
  if (kind == alert_kinds::no_majority.name) return true;  // everybody's VMs are frozen
  if (kind == alert_kinds::token_expiring.name || kind == alert_kinds::access_open.name)
    return caller.audits();
  return caller.sees(problem.tenant().empty() ? everywhere : std::string_view{problem.tenant()});
}

/// Returns a pool of the VM that only the nodes of its replicas have, or an empty string.
std::string scarce_pool_of(const inventory& in, const pb::Vm& vm) {
  for (const auto& disk : vm.disks()) {
    bool is_elsewhere = disk.pool().empty();
    in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
      is_elsewhere =
          is_elsewhere || (!n.info->removed() && pool_on(*n.info, disk.pool()) != nullptr &&
                           replica_on(disk.copies(), n.id) == nullptr);
      return !is_elsewhere;
    });
    if (!is_elsewhere) return disk.pool();
  }
  return {};
}

}  // namespace

problem_input::problem_input(const machine::tables& t, node_knowledge k)
    : known(std::move(k)),
      nodes(t.vms_and_nodes.publish()),
      vms(t.vms_and_nodes.names()),
      backends(t.vms_and_nodes),
      disks(t.vms_and_nodes.detached_disks()),
      covers(std::get<coverage_table>(t.all).frozen()),
      policies(std::get<policy_table>(t.all)),
      targets(std::get<target_table>(t.all)),
      images(std::get<image_table>(t.all)),
      trash(std::get<trash_table>(t.all)),
      networks(std::get<network_table>(t.all)),
      rules(std::get<rule_table>(t.all)),
      services(std::get<service_table>(t.all)),
      tokens(std::get<token_table>(t.all)),
      notifiers(std::get<notifier_table>(t.all)),
      open(std::get<alert_table>(t.all)),
      silences(std::get<silence_table>(t.all)),
      settings(std::get<settings_table>(t.all)),
      finished_tasks(std::get<finished_table>(t.all)),
      steps(std::get<step_table>(t.all)),
      full_networks(state::full_networks(t)),
      quotas(quotas_with_usage(t)),
      notify_after_seconds(state::notify_after_seconds(settings_of(t))),
      verify_every_seconds(verify_every(t)),
      term(t.applied_term.value()) {
  if (const auto* last = last_maintenance(t)) maintenance = *last;
  pb::Who unlisted;
  unlisted.set_name(std::string{any_user});
  is_anyone_admin = t.permissions_of(unlisted).in(everywhere) == pb::ROLE_ADMIN;
}

bool problem_input::is_small() const noexcept {
  return vms.size() + nodes->nodes.size() + disks.items().size() + images.items().size() +
             rules.items().size() + tokens.items().size() <=
         64;
}

problem_search::problem_search(const problem_input& in)
    : in_(in), nodes_(*in.nodes), names_(names_of(nodes_)), now_ms_(in.known.now_ms) {
  nodes_.nodes.for_each([&](const node_usage& n) {
    if (!n.info->removed() && n.info->has_qemu()) ++qemu_nodes_;
  });
}

problem_list problem_search::run() {
  check_images();
  check_lost_images();
  check_omitted_settings();
  check_authority();
  check_failed_tasks();
  in_.vms.for_each([&](const vm_ptr& vm) { check_vm(*vm); });
  check_cluster();
  in_.disks.items().for_each([&](const disk_table::item& i) {
    const auto& disk = i.message->disk();
    const subject about{tenant_of_disk(*i.message), disk.name()};
    const auto wrapped = as_vm(*i.message);
    if (check_unrestored(wrapped, about)) return;
    if (!has_no_file_yet(*i.message)) check_replicas("disk ", about, wrapped);
    check_loss(wrapped, about);
    check_damage("disk ", about, disk.differs(), wrapped);
    check_undo(disk, about);
    note_unverified(about, why_unverified(*i.message, in_.verify_every_seconds, now_ms_));
  });
  check_kept_copies();
  report_unverified();
  check_policies();
  check_standby();
  check_networks();
  check_access();
  in_.silences.items().for_each([&](const silence_table::item& i) {
    if (is_in_force(*i.message, now_ms_)) out_.silences.push_back(*i.message);
  });
  for (auto& [key, problem] : out_.all)
    if (const auto* silence = silence_of(in_.silences, problem, now_ms_))
      *problem.mutable_silence() = *silence;
  return std::move(out_);
}

std::string problem_search::subject::text() const {
  return tenant.empty() || tenant == default_tenant ? name : tenant + "/" + name;
}

pb::Alert& problem_search::add(const alert_kind& kind, const std::string& key, const subject& about,
                               wording says) {
  auto& problem = out_.all[key];
  problem.set_key(key);
  problem.set_kind(std::string{kind.name});
  problem.set_severity(kind.severity);
  problem.set_tenant(about.tenant);
  problem.set_name(about.name);
  problem.set_node(about.node);
  // Further lines may be a guest's output.
  problem.set_text(
      describe::bounded(says.text.substr(0, says.text.find('\n')), problem_text_max_bytes));
  problem.set_fix(std::move(says.fix));
  if (!says.command.empty()) *problem.add_advice() = advice_of({run_step(says.command)});
  auto since_ms = now_ms_;
  if (const auto* reported = in_.open.find(key)) since_ms = reported->since_ms();
  if (const auto& previous = in_.known.previous; previous && previous->all.contains(key))
    since_ms = std::min(since_ms, previous->all.at(key).since_ms());
  problem.set_since_ms(since_ms);
  return problem;
}

pb::Alert& problem_search::add(const alert_kind& kind, const std::string& key, const subject& about,
                               std::string text, const advice_list& ways) {
  auto& problem = add(kind, key, about, {std::move(text), describe::advice_sentence(ways, names_)});
  problem.mutable_advice()->Assign(ways.begin(), ways.end());
  return problem;
}

std::string problem_search::with_cause(const std::string& text, const reason& why) const {
  const auto cause = describe::sentence_for(why, limits::level, names_);
  return cause.empty() ? text : text + ": " + cause;
}

bool problem_search::is_known(const std::string& key) const {
  return in_.open.find(key) != nullptr ||
         (in_.known.previous && in_.known.previous->all.contains(key));
}

/// A VM's open alerts last until all its troubles are over, because a crash loop goes through
/// several.
void problem_search::check_vm(const pb::Vm& vm) {
  if (vm.desired() == pb::DESIRED_DELETED || vm.has_test()) return;
  const subject about{vm.spec().tenant(), vm.spec().name(), vm.node()};
  check_acceptance(vm, about);
  const auto report = [&](const alert_kind& kind, const char* what, const reason& why,
                          const char* verb) {
    for (const auto& each :
         {alert_kinds::vm_failed, alert_kinds::vm_pending, alert_kinds::vm_unhealthy}) {
      const auto key = std::string{each.name} + "/" + std::to_string(vm.id());
      if (each.name != kind.name && in_.open.find(key) == nullptr) continue;
      add(each, key, about, with_cause("VM " + about.text() + what, why),
          vm_advice(vm, about, verb));
      if (each.name != kind.name) out_.unlisted.insert(key);
    }
  };
  for (const auto& nic : vm.nics())
    if (const auto [entry, is_new] = bridges_.try_emplace(nic.network()); is_new) {
      const auto* named = in_.networks.find(nic.network());
      entry->second = named != nullptr
                          ? named->bridge()
                          : parse_bridge_network(nic.network()).value_or(pb::Network{}).bridge();
    }
  if (!check_unrestored(vm, about) && !vm.disks().empty() && can_be_replicated(vm))
    check_replicas("VM ", about, vm);
  check_loss(vm, about);
  if (nodes_.level >= stored_checksums_level) check_damage("VM ", about, has_known_damage(vm), vm);
  note_unverified(about, why_unverified(vm, in_.verify_every_seconds, now_ms_, nodes_.level));
  check_outage(vm, about);
  check_serials(vm, about);
  if (vm.desired() == pb::DESIRED_STOPPED) return;
  const bool is_starting = vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_STARTING;
  const bool is_stalled = is_paused_by_node(vm);
  if (is_stalled)
    for (const auto& disk : vm.disks()) stalled_pools_.emplace(vm.node(), disk.pool());
  if (vm.phase() == pb::PHASE_FAILED)
    report(alert_kinds::vm_failed, " has failed", why_of(vm), "logs");
  else if (is_stalled)
    report(alert_kinds::vm_failed, " has stalled", why_of(vm), "show");
  else if (vm.phase() == pb::PHASE_PENDING)
    report(alert_kinds::vm_pending, " is waiting for a node", why_of(vm), "explain");
  else if (is_starting && now_ms_ - vm.phase_ms() > slow_start_ms)
    report(alert_kinds::vm_pending, " has not started", why_of(vm), "show");
  else if (vm.health() == pb::HEALTH_UNWELL)
    report(alert_kinds::vm_unhealthy, " is unhealthy", vm.health_why(), "logs");
  if (vm.phase() == pb::PHASE_RUNNING && vm.move_to() == 0) check_guest(vm, about);
}

void problem_search::check_guest(const pb::Vm& vm, const subject& about) {
  const auto* home = nodes_.find(node_id{vm.node()});
  if (home == nullptr) return;
  const auto report = [&](const char* key, const std::string& what,
                          const char* fix = "see `vm show ") {
    add(alert_kinds::vm_degraded, "vm.degraded/" + std::to_string(vm.id()) + key, about,
        {"VM " + about.text() + what, fix + about.text() + "`"});
  };
  for (const auto& link : home->info->lans().down())
    if (std::ranges::count(vm.nics(), link.network(), &pb::Nic::network) != 0)
      report("/link", " has no link to network " + link.network() + ": " + link.why());
  if (has_kvm(*home->info) && !vm.accelerator().empty() && vm.accelerator() != kvm_accelerator)
    report("/emulated", " is emulated, although its node has KVM now", "run `vm restart ");
  // While a replica is out of date, the reason is about that, which is a problem of its own.
  const bool is_in_sync_everywhere =
      vm.disks().empty() || std::ranges::all_of(vm.disks(0).copies(), is_in_sync);
  if (const auto code = vm.why().code(); (code == reason::SAID && is_in_sync_everywhere) ||
                                         code == reason::LOADER_REFUSED ||
                                         code == reason::NOTHING_TO_BOOT)
    report("/guest", with_cause(" is impaired", vm.why()));
  if (vm.spec().placement().node() != 0) return;  // its user wants no failover
  if (const auto node = node_without_failover(nodes_, vm))
    report("/failover", " cannot fail over to its replica on node " + names_(node.value()));
}

/// Earlier releases attached such disks, and a backup of their VM still has both.
void problem_search::check_serials(const pb::Vm& vm, const subject& about) {
  for (auto one = vm.disks().begin(); one != vm.disks().end(); ++one) {
    if (one->name().size() < serial_max_bytes) continue;
    const auto serial = serial_of_disk(one->name());
    const auto other = std::find_if(std::next(one), vm.disks().end(),
                                    [&](const auto& d) { return d.name().starts_with(serial); });
    if (other == vm.disks().end()) continue;
    add(alert_kinds::vm_degraded, "vm.degraded/" + std::to_string(vm.id()) + "/serial", about,
        {"VM " + about.text() + " has two disks with the serial number " + serial + ": " +
             one->name() + " and " + other->name(),
         "mount them by UUID and silence this problem, or copy one to a disk with a shorter name"});
    return;
  }
}

/// An outage that is over is only notified, unless the outages keep coming.
void problem_search::check_outage(const pb::Vm& vm, const subject& about) {
  const auto& outage = vm.outage();
  const auto over_ms = now_ms_ - outage.until_ms();
  if (outage.until_ms() == 0 || over_ms > 600'000 + std::int64_t{3000} * in_.notify_after_seconds)
    return;
  const auto key =
      "vm.interrupted/" + std::to_string(vm.id()) + "/" + std::to_string(outage.series_ms());
  const auto times =
      outage.times() == 1 ? "" : " " + std::to_string(outage.times()) + " times, last";
  const auto seconds =
      static_cast<std::uint64_t>(outage.until_ms() - outage.since_ms() + 999) / 1000;
  auto& incident = add(alert_kinds::vm_interrupted, key, about,
                       {with_cause("VM " + about.text() + " was down" + times + " for " +
                                       format_duration_ms(seconds * 1000),
                                   outage.why()),
                        "see `event list --vm " + about.text() + "`"});
  incident.set_since_ms(outage.series_ms());
  incident.set_is_incident(true);
  if (outage.times() < 3 || over_ms > outage_series_gap_ms || vm.desired() == pb::DESIRED_STOPPED)
    out_.unlisted.insert(key);
}

/// A replica that is being created for the first time is no loss. But once redundancy is lost, it
/// stays lost until the replacement is in sync.
void problem_search::check_replicas(const char* noun, const subject& about, const pb::Vm& vm) {
  const auto& disk = vm.disks(0);
  const auto configured = vm.spec().copies();
  std::uint32_t good = 0;
  bool has_lost_one = false;
  for (const auto& copy : disk.copies()) {
    const auto* n = nodes_.find(node_id{copy.node()});
    const auto now = usability_of(nodes_, vm, node_id{copy.node()});
    if (is_readable(now) || (n != nullptr && is_excused(*n->info)))
      ++good;
    else
      has_lost_one = has_lost_one || now != pb::Disk::OUT_OF_DATE || copy.stamp() != 0 ||
                     copy.failing_ms() != 0;
  }
  const auto placed = static_cast<std::uint32_t>(disk.copies_size());
  const auto wanted = configured != 0 ? configured : placed;
  if (good >= wanted || wanted < 2 || placed == 0) return;
  const bool lacks_room = placed < std::min(wanted, qemu_nodes_);
  const auto key = "replicas/" + about.tenant + "/" + about.name;
  if (!has_lost_one && !lacks_room &&
      !(is_known(key) && good < std::max(placed, std::min(wanted, qemu_nodes_))))
    return;
  auto ways = ways_back(vm, false);
  if (lacks_room)
    ways.push_back(advice_of({manual_step(pb::Advice::MAKE_ROOM, 0, scarce_pool_of(nodes_, vm))}));
  else if (good == 0)  // the loss is a problem of its own
    ways.push_back(advice_of({inspect_step({"disk", "list"})}));
  else if (vm.phase() == pb::PHASE_FAILED || must_start_to_replicate(vm, nodes_.level))
    ways.push_back(advice_of({run_step({"vm", "start", about.text()})}));
  else
    ways.push_back(advice_of({manual_step(pb::Advice::WAIT)}));
  add(alert_kinds::redundancy_lost, key, about,
      noun + about.text() + " has " + std::to_string(good) + " of " + std::to_string(wanted) +
          " replicas in sync",
      ways);
}

void problem_search::check_images() {
  std::map<std::string, std::size_t> suspect;  // by tenant
  in_.images.items().for_each([&](const image_table::item& i) {
    const pb::Image& image = *i.message;
    const subject about{image.has_source() ? image.source().tenant() : image.tenant(),
                        image.name()};
    if (image.has_source() && !image.passing() && is_suspect(image.source()) && !is_lost(image))
      ++suspect[about.tenant];
    if (image.has_source() && is_damaged(image))
      for (const auto& file : image.files()) damaged_files_[file.hash()] = image.name();
    for (const auto& file : image.files())
      if (!file.damaged_on().empty())
        add(alert_kinds::image_damaged, "image/" + key_of_image(image), about,
            {(image.has_source() ? "snapshot " : "image ") + image.name() + " is damaged on node " +
                 names_(file.damaged_on(0)),
             "unless another node has an intact copy, delete it and make it again"});
  });
  for (const auto& [tenant, count] : suspect)
    add(alert_kinds::snapshot_suspect, "snapshots/" + tenant, {tenant},
        {"tenant " + tenant + " has snapshots that may be corrupt: " + std::to_string(count),
         "take new ones, and delete those that `snapshot list` marks"});
}

void problem_search::check_networks() {
  in_.services.items().for_each([&](const service_table::item& i) {
    const pb::Service& service = *i.message;
    if (service.name().empty()) return;
    const subject about{service.tenant(), service.name()};
    if (const auto why = why_down(nodes_, in_.backends, service); !why.empty())
      add(alert_kinds::service_down, "service/" + service.key(), about,
          {"service " + about.text() + " is down: " + why,
           "see `service show " + about.text() + "`"});
  });
  for (const auto& name : in_.full_networks)
    add(alert_kinds::network_full, "network/" + name, {.name = name},
        {"network " + name + " has no free address for another VM",
         "delete VMs, or create another network"});
  in_.rules.items().for_each([&](const rule_table::item& i) {
    const pb::Rule& rule = *i.message;
    const auto why = warning_for(rule, in_.rules, in_.networks);
    if (why.empty()) return;
    const subject about{rule.to_tenant(), rule.name()};
    auto& problem = add(alert_kinds::rule_idle, "rule/" + about.text(), about,
                        {"rule " + about.text() + " has no effect: " + why,
                         "change that, or run `rule delete " + about.text() + "`",
                         {"rule", "delete", about.text()}});
    if (rule.deny()) problem.set_severity(pb::SEVERITY_WARNING);
  });
}

void problem_search::check_access() {
  in_.notifiers.items().for_each([&](const notifier_table::item& i) {
    const pb::Notifier& target = *i.message;
    if (!target.failure().empty())
      add(alert_kinds::notify_failing, "notify/" + target.name(), {.name = target.name()},
          {"notification target " + target.name() + " is failing: " + target.failure(),
           "remove the cause, then run `notify test " + target.name() + "`",
           {"notify", "test", target.name()}})
          .set_since_ms(target.failing_ms());
  });
  for (const auto& quota : in_.quotas)
    if (const auto what = nearly_used_up(quota); !what.empty())
      add(alert_kinds::quota_reached, "quota/" + quota.tenant(), {quota.tenant(), quota.tenant()},
          {"tenant " + quota.tenant() + " is at or near its quota: " + what,
           "see `quota show " + quota.tenant() + "`"});
  in_.tokens.items().for_each([&](const token_table::item& i) {
    const pb::Token& token = *i.message;
    const auto left_ms = token.ends_ms() - now_ms_;
    std::vector<std::string> renewal{"token", "create", token.name()};
    if (token.is_standalone()) renewal.emplace_back("--standalone");
    // A token that was made for a few days is meant to expire.
    if (!token.name().empty() && !token.is_session() && left_ms > 0 && left_ms < 7 * one_day_ms &&
        token.ends_ms() - token.created_ms() > 7 * one_day_ms)
      add(alert_kinds::token_expiring, "token/" + token.id(), {.name = token.id()},
          {"token " + token.id() + " of " + token.name() + " expires " +
               format_utc(token.ends_ms()),
           "create a new one, and let this one expire: revoking it would also end the tokens that "
           "it has created",
           std::move(renewal)});
  });
  if (in_.known.has_tls && in_.is_anyone_admin)
    add(alert_kinds::access_open, "access", {},
        {"any client with a trusted certificate is an admin, unless it is listed",
         "grant the roles that users need, then run `access revoke '*'`",
         {"access", "revoke", "*"}});
}

problem_list find_problems(const problem_input& in) { return problem_search{in}.run(); }

pb::ProblemList shown_problems(const problem_list& found, const permissions& caller) {
  std::vector<const pb::Alert*> visible;
  for (const auto& [key, problem] : found.all)
    if (!found.unlisted.contains(key) && may_see(caller, problem)) visible.push_back(&problem);
  std::ranges::stable_sort(visible, {}, [](const pb::Alert* a) {
    return std::tuple{a->has_silence(), -a->severity(), !a->tenant().empty()};
  });
  pb::ProblemList out;
  for (const auto* problem : visible)
    if (out.items_size() < problems_listed_max)
      *out.add_items() = *problem;
    else
      out.set_omitted(out.omitted() + 1);
  if (caller.sees(everywhere))
    out.mutable_silences()->Add(found.silences.begin(), found.silences.end());
  return out;
}

}  // namespace blixard::state
