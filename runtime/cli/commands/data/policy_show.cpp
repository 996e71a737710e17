// Formats policies as text and JSON. A pb::Cover is the status of one policy for one VM, or for the
// cluster state.
#include <algorithm>
#include <array>
#include <bit>
#include <set>
#include <sstream>
#include <string>
#include <utility>

#include "messages/domain/check_share.hpp"
#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/freeze_limit.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/run_limit.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/base/text/calendar.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/policy.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/describe/restores.hpp"

namespace blixard::cli {
namespace {

std::string check_share_text(const pb::Policy& p) {
  const auto parts = check_parts_of(p);
  return parts == 0 ? "none" : parts == 1 ? "all" : "1/" + std::to_string(parts);
}

using P = pb::Policy;

template <std::size_t N>
std::string name_at(const std::array<std::string_view, N>& words, int position) {
  const auto at = static_cast<std::size_t>(position);
  return std::string{at < N ? words[at] : "unknown"};
}
std::string policy_action_name(P::Action a) {
  return name_at<5>({"backup", "snapshot", "start", "stop", "follow"}, a);
}
std::string vm_status_name(const pb::Cover& c) {
  return name_at<5>({"never", "good", "failing", "late", "local"}, c.standing());
}
bool has_retention(P::Action a) { return a != P::START && a != P::STOP; }

void append(std::string& to, std::string_view between, const std::string& more) {
  if (!to.empty() && !more.empty()) to += between;
  to += more;
}

// ---------------------------------------------------------------- values in flag syntax

std::string time_of_day(const P& p) {
  const auto two = [](std::uint32_t n) { return (n < 10 ? "0" : "") + std::to_string(n); };
  return two(p.minute() / 60) + ":" + two(p.minute() % 60);
}

/// Returns text such as "mon-fri", "sat,sun" or "daily".
std::string days_text(const P& p) {
  constexpr std::array<const char*, 7> days{"mon", "tue", "wed", "thu", "fri", "sat", "sun"};
  const auto has = [&](unsigned day) {
    return day < days.size() && (p.weekdays() >> day & 1U) != 0;
  };
  std::string out;
  for (unsigned day = 0; day < days.size(); ++day) {
    if (!has(day)) continue;
    append(out, ",", days[day]);
    if (!has(day + 1) || !has(day + 2)) continue;
    while (has(day + 1)) ++day;
    append(out, "-", days[day]);
  }
  return out.empty() ? "daily" : out;
}

std::string keep_text(const pb::KeepRules& keep) {
  std::string out;
  const auto add = [&](std::uint32_t n, const char* unit) {
    if (n != 0) append(out, ",", std::to_string(n) + unit);
  };
  add(keep.last(), "");
  add(keep.days(), "d");
  add(keep.weeks(), "w");
  add(keep.months(), "m");
  add(keep.years(), "y");
  return out;
}

std::string followed_cluster_text(const P& p) {
  return p.followed_cluster() == 0 ? "this" : hex_digits(p.followed_cluster());
}

std::vector<std::string> pair_texts(
    const google::protobuf::RepeatedPtrField<pb::NameMapping::Pair>& all) {
  std::vector<std::string> out;
  for (const auto& pair : all) out.push_back(pair.from() + "=" + pair.to());
  std::ranges::sort(out);
  return out;
}

// ---------------------------------------------------------------- text

/// Describes the selected VMs, such as "web, db of tenant shop" or "all VMs of all tenants".
std::string selection_text(const P& p) {
  std::string out;
  for (const auto& vm : p.vms()) append(out, ", ", vm);
  for (const auto& label : selector_texts(p)) append(out, " ", printable(label));
  if (out.empty()) out = "all VMs";
  if (p.unattached_disks()) out += " and the detached disks";
  if (is_following(p))
    return out + " of " +
           (p.followed_cluster() == 0 ? "this cluster" : "cluster " + followed_cluster_text(p));
  return out + (p.tenant() == "*" ? " of all tenants" : " of tenant " + p.tenant());
}

std::string when_text(const P& p) {
  const auto every =
      p.every_minutes() == 0
          ? ""
          : "every " + run_limit::text_of(p.every_minutes() * std::uint64_t{60}) + " from ";
  return (p.weekdays() == 0 ? "" : days_text(p) + " ") + every + time_of_day(p) + " " +
         printable(p.zone());
}

std::string next_text(const P& p) {
  if (p.paused()) return "paused";
  return p.next_ms() == 0 ? "-" : calendar::local_text(p.zone(), p.next_ms());
}

/// Returns text such as "40 good, 1 late".
std::string counts_text(const P& p) {
  if (!has_retention(p.action())) return {};
  std::string out;
  const auto add = [&](std::uint64_t n, const char* what) {
    if (n != 0) append(out, ", ", std::to_string(n) + what);
  };
  add(p.counts().good(), " good");
  add(p.counts().local(), " local");
  add(p.counts().never(), " never");
  add(p.counts().failing(), " failing");
  add(p.counts().late(), " late");
  add(p.counts().failed_tests(), " failed the test");
  add(p.counts().misfits(), " would not fit");
  add(p.counts().owed(), " pending");
  return out.empty() ? "none" : out;
}

std::string subject_of(const pb::Cover& c) {
  if (c.vm_id() == 0) return c.has_followed() ? "list of VMs" : "cluster state";
  return (stands_for_disk(c.vm_id()) || c.followed().is_disk() ? "disk " : "") +
         shown_name(c.tenant(), c.vm());
}

/// One full refresh follows each full backup, so only a series of them is worth a note.
bool is_always_full(const pb::Cover& c) { return c.followed().full_refreshes() >= 2; }

std::string standby_note(const pb::Cover& c) {
  std::string out = c.followed().misfit();
  if (c.followed().is_outdated())
    append(out, "; ",
           "probably deleted: its last backup is from " + format_utc(c.followed().seen_ms()));
  if (is_always_full(c)) append(out, "; ", "always fetched in full: " + c.why_full());
  return out;
}

/// Describes the VM's problem or warning, and its running or next attempt. Empty if there is
/// nothing to report.
std::string vm_status_note(const pb::Cover& c, const node_names& names) {
  std::string out = printable(c.trouble());
  append(out, "; ", printable(c.warning()));
  append(out, "; ", printable(standby_note(c)));
  if (c.has_running())
    append(out, "; ",
           (c.running().kind() == pb::Run::TEST ? "being tested on node " : "running on node ") +
               names.of(c.running().node()));
  else if (c.owed() && c.retry_ms() != 0 && !c.has_waits())
    append(out, "; ", "next attempt " + format_utc(c.retry_ms()));
  else if ((c.owed() || c.asked() != 0) && !c.has_waits())
    append(out, "; ", "queued");
  return out;
}

/// Returns text such as "LATE since TIME; last good TIME; REASON".
std::string vm_status_text(const pb::Cover& c, const node_names& names) {
  if (!has_retention(c.action()))
    return "SKIPPED " + format_utc(c.failed_ms()) + "; " + vm_status_note(c, names);
  std::string out;
  if (c.standing() == pb::Cover::LATE) out = "LATE since " + format_utc(c.late_ms());
  if (c.standing() == pb::Cover::FAILING) out = "FAILING";
  const auto last = (c.is_local() ? "last local " : "last good ") + format_utc(c.good_ms());
  append(out, "; ", c.good_ms() == 0 ? "none yet" : last);
  append(out, "; ", vm_status_note(c, names));
  return out;
}

std::string test_text(const pb::Cover& c) {
  std::string out;
  if (c.has_test())
    out = c.test().verdict() == pb::BackupTest::PASSED ? "passed " + format_utc(c.test().time_ms())
                                                       : "FAILED " + format_utc(c.test().time_ms());
  if (c.has_untried())
    append(out, "; ", "could not be tested " + format_utc(c.untried().time_ms()));
  return out;
}

/// Warns about a selection that matches too few VMs. A misspelt name or label is not an error,
/// because the VM may be created later.
std::string unmatched_warning(const P& p) {
  const auto none = p.name() + " matches no VMs: check the policy's labels, VM names and tenant";
  const char* const rule = has_retention(p.action()) ? "; only QEMU VMs with a disk count\n" : "\n";
  if (p.selects_none()) return none + rule;
  std::string names;
  for (const auto& name : p.unmatched_vms()) append(names, ", ", name);
  if (!names.empty()) return p.name() + " names VMs that it does not match: " + names + rule;
  // The node does not search a large cluster, but the counts are complete after the sweep.
  if (!has_retention(p.action()) || p.has_sweep() || is_following(p)) return {};
  const auto& n = p.counts();
  const auto matched = n.never() + n.good() + n.local() + n.failing() + n.late();
  const auto named = std::set<std::string>(p.vms().begin(), p.vms().end()).size();
  if (matched == 0) return none + "\n";
  if (matched >= named) return {};
  return p.name() + " matches only " + std::to_string(matched) + " of the " +
         std::to_string(named) + " VMs that it names\n";
}

/// Warns about the --keep rules that select only what a finer rule keeps. The current period
/// counts, so 1y is just the newest backup.
std::string idle_rules_warning(const P& p) {
  const auto& k = p.keep();
  const bool has_several =
      (k.last() != 0) + (k.days() != 0) + (k.weeks() != 0) + (k.months() != 0) + (k.years() != 0) >
      1;
  const auto is_within = [](std::uint64_t count, std::uint64_t length, std::uint64_t finer) {
    return (count - 1) * length < finer;
  };
  // Only days with a run count, so the rule for days reaches further if there are few of them.
  const std::uint64_t runs_per_week =
      p.weekdays() == 0 ? 7U : static_cast<unsigned>(std::popcount(p.weekdays()));
  const auto days_for_weeks = k.days() == 0 ? 0 : (k.days() - 1) / runs_per_week * 7 + 1;
  std::string out;
  const auto check = [&](std::uint32_t count, const char* unit, std::uint64_t days,
                         std::uint64_t months) {
    if (count != 0 && has_several &&
        (count == 1 || is_within(count, days, days == 7 ? days_for_weeks : k.days()) ||
         (months != 0 && is_within(count, months, k.months()))))
      out += p.name() + ": " + std::to_string(count) + unit +
             " keeps nothing beyond the other rules; the current period counts as one\n";
  };
  check(k.weeks(), "w", 7, 0);
  check(k.months(), "m", 31, 0);
  check(k.years(), "y", 366, 12);
  return out;
}

std::string local_target_warning(const P& p) {
  if (p.accepts_local_target() ||
      (!p.is_target_local() && p.counts().local() == 0 && !p.state().is_local()))
    return {};
  return p.name() + " backs up to the file system of the disks: is a mount missing? `policy set " +
         p.name() + " --local-target on` accepts that\n";
}

/// Returns one line for each setting that has no effect.
std::string idle_settings_warning(const P& p) {
  std::string out = unmatched_warning(p) + idle_rules_warning(p) + local_target_warning(p);
  if (p.every_minutes() != 0 && p.keep().last() == 0)
    out += p.name() + " keeps only the last run of each day: add a number to --keep, such as 24," +
           keep_text(p.keep()) + "\n";
  if (const auto& k = p.keep();
      is_following(p) && k.days() < 2 && k.weeks() + k.months() + k.years() == 0)
    out += p.name() +
           " keeps no earlier days, so an intruder's backups would replace all copies: add 7d to "
           "--keep\n";
  if (!p.expect().empty() && !p.tests())
    out += p.name() + ": --expect has no effect with --test off\n";
  if (!p.clashes_with().empty())
    out +=
        p.name() + " and " + p.clashes_with() + " start and stop the same VMs at the same time\n";
  return out;
}

std::string policies_text(const pb::PolicyItems& all, const node_names& names) {
  text_table table({"POLICY", "ACTION", "WHEN", "NEXT", "VMS"});
  std::string below;
  for (const auto& p : all.items()) {
    const auto name = p.tenant() == "*" ? p.name() : shown_name(p.tenant(), p.name());
    table.add({name, policy_action_name(p.action()), when_text(p), next_text(p),
               has_retention(p.action()) ? counts_text(p) : selection_text(p)});
    below += warnings_of(p);
    if (p.lacks_secrets()) continue;
    if (p.state().late_ms() != 0 || p.state().has_failure())
      below += name + ", " + subject_of(p.state()) + ": " + vm_status_text(p.state(), names) + "\n";
    for (const auto& c : p.covers())
      below += name + ", " + subject_of(c) + ": " + vm_status_text(c, names) + "\n";
    if (p.counts().failing() + p.counts().late() > static_cast<std::uint64_t>(p.covers_size()))
      below += "`policy show " + name + "` lists the remaining VMs\n";
  }
  if (const auto count = all.vms_without_backups(); count != 0)
    below += std::to_string(count) + (count == 1 ? " VM with a disk is" : " VMs with disks are") +
             " in no backup policy\n";
  for (const auto& url : all.idle_targets())
    below += "no policy uses " + printable(url) + "; the cluster still stores its secrets\n";
  return (table.empty() ? "no policies\n" : table.str()) + (below.empty() ? "" : "\n" + below);
}

std::string copies_text(const pb::PolicyItems& page, const node_names& names) {
  auto rows = page.items(0).covers();
  std::ranges::sort(rows, natural_less, subject_of);
  text_table table({"VM", "STATE", ">AGE", ">COPIES", "NODE", "LAST BOOT TEST", "NOTE"});
  for (const auto& c : rows)
    table.add(
        {subject_of(c), vm_status_name(c),
         dash_if(c.good_ms() == 0, format_age(static_cast<std::uint64_t>(
                                       std::max<std::int64_t>(page.time_ms() - c.good_ms(), 0)))),
         std::to_string(c.followed().copies()),
         dash_if(c.followed().node() == 0, names.of(c.followed().node())),
         dash_if(test_text(c).empty(), test_text(c)),
         follows_name(page.items(0), c.vm()) ? vm_status_note(c, names) : "no longer followed"});
  return table.empty() ? "" : "\n" + table.str();
}

void add_standby_fields(const P& p, const node_names& names, text_fields& f) {
  std::string pools;
  std::string networks;
  for (const auto& pair : pair_texts(p.pools())) append(pools, ", ", pair);
  for (const auto& pair : pair_texts(p.networks())) append(networks, ", ", pair);
  append(pools, ", otherwise ", p.pool());
  f.add("pools", pools);
  f.add("networks", networks);
  f.add("late after", run_limit::text_of(late_seconds_of(p)));
  f.add("target read", vm_status_text(p.state(), names));
  if (p.followed_cluster() != 0 && p.state().good_id() != 0)
    f.add("failover",
          p.counts().misfits() == 0 ? "all VMs would fit here" : "NOT ALL VMs would fit here");
}

std::string covers_text(const P& p, const node_names& names) {
  const auto test_result = [](const pb::Cover& c) {
    if (c.test().verdict() == pb::BackupTest::FAILED) return "failed";
    return c.has_untried() ? "not tried" : c.has_test() ? "passed" : "-";
  };
  text_table table({"VM", "STATE", "LAST GOOD", "TEST", "NOTE"});
  for (const auto& c : p.covers())
    table.add({subject_of(c), vm_status_name(c), format_utc(c.good_ms()), test_result(c),
               vm_status_note(c, names)});
  return table.empty() ? "" : "\n" + table.str();
}

std::string skipped_text(const P& p, const node_names& names) {
  text_table table({"VM", "SKIPPED", "NOTE"});
  for (const auto& c : p.covers())
    table.add({subject_of(c), format_utc(c.failed_ms()), vm_status_note(c, names)});
  return table.empty() ? "" : "\n" + table.str();
}

std::string policy_text(const pb::PolicyItems& page, const node_names& names) {
  const auto& p = page.items(0);
  text_fields f;
  f.add("policy", p.name());
  f.add("action", policy_action_name(p.action()));
  f.add("selects", selection_text(p));
  f.add("schedule", when_text(p));
  f.add("last run", p.due_ms() == 0 ? "" : calendar::local_text(p.zone(), p.due_ms()));
  f.add("next run", next_text(p));
  f.add("keeps", keep_text(p.keep()));
  f.add("target", printable(p.url()));
  f.add("upload",
        p.upload_kib() == 0
            ? ""
            : "at most " + format_size(std::uint64_t{p.upload_kib()} * 1024) + " per second");
  if (has_retention(p.action()))
    f.add("time limit", run_limit::text_of(run_limit::seconds_of(p)) + " for each VM");
  if (p.freeze_seconds() != 0) f.add("freeze timeout", run_limit::text_of(p.freeze_seconds()));
  if (!p.url().empty()) {
    const std::string tested = p.every_minutes() == 0 ? "one VM per run" : "one VM per day";
    f.add("test", !p.tests()           ? "off"
                  : p.expect().empty() ? tested
                                       : tested + ", expecting " + printable(p.expect()));
    if (p.has_check_parts()) f.add("check share", check_share_text(p));
    if (p.accepts_local_target()) f.add("local target", "accepted");
    if (is_following(p))
      add_standby_fields(p, names, f);
    else
      f.add("cluster state", p.has_state() ? vm_status_text(p.state(), names) : "off");
  }
  f.add("VMs", counts_text(p));
  return f.str() + warnings_of(p) +
         (is_following(p)             ? copies_text(page, names)
          : has_retention(p.action()) ? covers_text(p, names)
                                      : skipped_text(p, names)) +
         truncation_note(page.truncated(), page.next());
}

/// Sums up the runs that have succeeded since `begun`, and names the VMs that had none.
std::string finished_run_text(const P& p, log_index begun) {
  std::size_t vms = 0;
  std::size_t disks = 0;
  std::uint64_t bytes = 0;
  std::uint64_t added_bytes = 0;
  std::string skipped;
  for (const auto& c : p.covers()) {
    if (c.vm_id() == 0) continue;
    if (c.good_id() > begun.value() && !c.followed().is_outdated()) {
      ++(stands_for_disk(c.vm_id()) || c.followed().is_disk() ? disks : vms);
      bytes += c.bytes();
      added_bytes += c.added_bytes();
      continue;
    }
    const auto why = is_following(p) ? printable(standby_note(c)) : "its disk has no data yet";
    skipped += "skipped " + printable(subject_of(c)) + (why.empty() ? "" : ": " + why) + "\n";
  }
  auto what = std::to_string(vms) + (vms == 1 ? " VM" : " VMs");
  if (disks != 0) what += " and " + std::to_string(disks) + (disks == 1 ? " disk" : " disks");
  if (p.action() == P::SNAPSHOT)
    return p.name() + " has taken snapshots of " + what + "\n" + skipped;
  what += " (" + format_size(bytes) + ")";
  if (is_following(p)) return p.name() + " has current copies of " + what + "\n" + skipped;
  return p.name() + " has backed up " + what + ", which added " + format_size(added_bytes) +
         " to the target\n" + skipped;
}

/// `index` is that of the command.
std::string changed_text(const P& p, const invocation& inv, log_index index) {
  if (inv.spec->verb == "run" && inv.has("--wait") && inv.has("--test"))
    return "all VMs of " + p.name() + " have booted from their copies\n";
  if (inv.spec->verb == "run" && inv.has("--wait"))
    return (has_retention(p.action())
                ? finished_run_text(p, index)
                : p.name() + " has told its VMs to " + policy_action_name(p.action()) + "\n" +
                      skipped_text(p, inv.names())) +
           unmatched_warning(p);
  if (inv.spec->verb == "run")
    return p.name() + " has started: " +
           (has_retention(p.action()) ? "`policy show " + p.name() + "`" : "`vm list`") +
           " shows the progress\n" + unmatched_warning(p);
  std::string out = p.name() + ": " +
                    (is_following(p) ? "copies" : policy_action_name(p.action())) + " of " +
                    selection_text(p) + ", " +
                    (p.weekdays() == 0 && p.every_minutes() == 0 ? "daily " : "") + when_text(p);
  if (has_retention(p.action())) out += ", keeps " + keep_text(p.keep());
  out += p.paused() ? "; paused\n" : "\n";
  out += idle_settings_warning(p);
  if (inv.spec->verb == "create" && p.action() == P::BACKUP)
    out +=
        "The backups cannot be read without the passphrase: keep a copy outside the "
        "cluster.\n`policy run " +
        p.name() + "` takes the first backups now.\n";
  if (inv.spec->verb == "create" && is_following(p))
    out += "`policy run " + p.name() + "` fetches the first copies now.\n";
  return out;
}

// ---------------------------------------------------------------- JSON

json test_json(const pb::BackupTest& t) {
  return {{"result", name_at<3>({"not_tried", "passed", "failed"}, t.verdict())},
          {"time_ms", t.time_ms()},
          {"taken_ms", t.taken_ms()},
          {"reason", t.reason()}};
}

json followed_json(const pb::Cover& c) {
  const auto& followed = c.followed();
  return {{"copies", followed.copies()},
          {"node", followed.node()},
          {"fits", followed.misfit().empty()},
          {"fetched_bytes", c.read_bytes()},
          {"always_full", is_always_full(c)},
          {"outdated", followed.is_outdated()},
          {"test_owed", c.test_owed()},
          {"untestable", describe::why_untestable(c)},
          {"note", standby_note(c)}};
}

json vm_status_json(const pb::Cover& c) {
  return {{"policy", c.policy()},
          {"do", policy_action_name(c.action())},
          {"tenant", c.tenant()},
          {"vm", c.vm()},
          {"state", has_retention(c.action()) || c.has_failure() ? vm_status_name(c) : ""},
          {"good_ms", c.good_ms()},
          {"late_ms", c.late_ms()},
          {"trouble", c.trouble()},
          {"warning", c.warning()},
          {"owed", c.owed() || c.asked() != 0},
          {"retry_ms", c.retry_ms()},
          {"running_on", c.running().node()},
          {"bytes", c.bytes()},
          {"test", c.has_test() ? test_json(c.test()) : json(nullptr)},
          {"later_test", c.has_untried() ? test_json(c.untried()) : json(nullptr)},
          {"is_disk", stands_for_disk(c.vm_id()) || c.followed().is_disk()},
          {"standby", c.has_followed() ? followed_json(c) : json(nullptr)}};
}

json vm_statuses_json(const google::protobuf::RepeatedPtrField<pb::Cover>& covers) {
  json out = json::array();
  for (const auto& c : covers) out.push_back(vm_status_json(c));
  return out;
}

json warnings_json(const std::string& text) {
  json out = json::array();
  std::istringstream in{text};
  for (std::string line; std::getline(in, line);) out.push_back(line);
  return out;
}

json following_json(const P& p) {
  return {{"from", p.url()},
          {"cluster", followed_cluster_text(p)},
          {"pool", p.pool()},
          {"map_pool", pair_texts(p.pools())},
          {"map_network", pair_texts(p.networks())},
          {"late_after_seconds", late_seconds_of(p)},
          {"fits", p.counts().misfits() == 0},
          {"listed_ms", p.state().good_ms()},
          {"trouble", p.state().trouble()}};
}

json policy_json(const P& p) {
  const auto& n = p.counts();
  return with_meta(
      {{"name", p.name()},
       {"tenant", p.tenant()},
       {"do", policy_action_name(p.action())},
       {"labels", json(selector_texts(p))},
       {"vms", json(std::vector(p.vms().begin(), p.vms().end()))},
       {"at", time_of_day(p)},
       {"every_minutes", p.every_minutes()},
       {"on", days_text(p)},
       {"zone", p.zone()},
       {"keep", keep_text(p.keep())},
       {"to", is_following(p) ? "" : p.url()},
       {"limit_upload_bytes", std::uint64_t{p.upload_kib()} * 1024},
       {"time_limit_seconds", has_retention(p.action()) ? run_limit::seconds_of(p) : 0U},
       {"freeze_timeout_seconds",
        has_retention(p.action()) ? freeze_limit::seconds_of(p.freeze_seconds()) : 0U},
       {"check_share", p.url().empty() ? "" : check_share_text(p)},
       {"tests", p.tests()},
       {"expect", p.expect()},
       {"paused", p.paused()},
       {"lacks_secrets", p.lacks_secrets()},
       {"new_target", p.is_target_new()},
       {"warnings", warnings_json(idle_settings_warning(p))},
       {"last_ms", p.due_ms()},
       {"next_ms", p.next_ms()},
       {"counts",
        {{"good", n.good()},
         {"local", n.local()},
         {"never", n.never()},
         {"failing", n.failing()},
         {"late", n.late()},
         {"failed_tests", n.failed_tests()},
         {"owed", n.owed()}}},
       {"with_cluster_state", p.with_state()},
       {"cluster_state",
        p.has_state() && !is_following(p) ? vm_status_json(p.state()) : json(nullptr)},
       {"covers", vm_statuses_json(p.covers())},
       {"unattached_disks", p.unattached_disks()},
       {"local_target", p.accepts_local_target()},
       {"standby", is_following(p) ? following_json(p) : json(nullptr)}},
      p.meta());
}

}  // namespace

std::vector<std::string> selector_texts(const P& p) {
  std::vector<std::string> out;
  out.reserve(static_cast<std::size_t>(p.labels_size()));
  for (const auto& label : p.labels()) {
    pb::Constraint same;
    same.set_key(label.key());
    same.set_value(label.value());
    same.set_exists(label.exists());
    same.set_negate(label.negate());
    out.push_back(constraint_text(same));
  }
  return out;
}

std::string warnings_of(const pb::Policy& p) {
  std::string out = idle_settings_warning(p);
  if (p.lacks_secrets())
    out += p.name() + " is missing its secrets: run `policy set " + p.name() + " --secrets FILE`\n";
  if (p.zone_unknown())
    out += p.name() + " uses UTC, because the leader's host lacks the time zone " +
           printable(p.zone()) + "; update the tzdata package there\n";
  return out;
}

settings settings_of(const pb::Policy& p) {
  settings out{{"tenant", {p.tenant()}},
               {"do", {policy_action_name(p.action())}},
               {"label", selector_texts(p)},
               {"vm", {p.vms().begin(), p.vms().end()}},
               {"at", {time_of_day(p)}},
               {"on", {days_text(p)}},
               {"zone", {p.zone()}},
               {"keep", {keep_text(keep_rules_of(p))}},
               {is_following(p) ? "from" : "to", {p.url()}},
               {"expect", {p.expect()}}};
  std::ranges::sort(out["label"]);
  std::ranges::sort(out["vm"]);
  if (p.labels().empty() && p.vms().empty()) out["all"] = {"true"};
  if (p.every_minutes() != 0)
    out["every"] = {seconds_setting(std::uint64_t{p.every_minutes()} * 60)};
  if (p.upload_kib() != 0)
    out["limit_upload"] = {size_setting(std::uint64_t{p.upload_kib()} * 1024)};
  out["time_limit"] = {seconds_setting(run_limit::seconds_of(p))};
  out["freeze_timeout"] = {seconds_setting(freeze_limit::seconds_of(p.freeze_seconds()))};
  if (!p.url().empty()) {
    out["check_share"] = {check_share_text(p)};
    out["test"] = {p.tests() ? "on" : "off"};
  }
  if (is_following(p)) {
    out["cluster"] = {followed_cluster_text(p)};
    out["pool"] = {p.pool()};
    out["map_pool"] = pair_texts(p.pools());
    out["map_network"] = pair_texts(p.networks());
    out["late_after"] = {seconds_setting(late_seconds_of(p))};
  }
  if (p.action() == P::BACKUP) {
    out["cluster_state"] = {p.with_state() ? "on" : "off"};
    out["unattached_disks"] = {p.unattached_disks() ? "on" : "off"};
    out["local_target"] = {p.accepts_local_target() ? "on" : "off"};
  }
  out = without_defaults(pb::ObjectRef::POLICY, std::move(out));
  if (is_following(p) && p.every_minutes() == 0) out["every"] = {"day"};  // not its default
  return out;
}

view policies_view() {
  return {pb::Answer::kPoliciesFieldNumber,
          [](const command_result& r, const invocation& inv, std::size_t) {
            const auto& all = r.answer->policies();
            if (inv.spec->verb == "list" || all.items_size() != 1)
              return policies_text(all, inv.names());
            return inv.spec->verb == "show" ? policy_text(all, inv.names())
                                            : changed_text(all.items(0), inv, r.index);
          },
          [](const command_result& r, const invocation* inv) {
            const auto& all = r.answer->policies();
            if (inv == nullptr || inv->spec->verb == "list" || all.items_size() != 1) {
              auto out = list_json("policies", all.items(), policy_json);
              out["idle_targets"] =
                  std::vector(all.idle_targets().begin(), all.idle_targets().end());
              return out;
            }
            auto out = policy_json(all.items(0));
            out["truncated"] = all.truncated();
            out["next"] = all.next();
            return out;
          }};
}

void add_policies(const pb::Vm& vm, const node_names& names, text_fields& f) {
  for (const auto& c : vm.policies()) {
    if (!has_retention(c.action())) {
      f.add(c.action() == P::START ? "started by" : "stopped by",
            "policy " + c.policy() + (c.has_failure() ? ": " + vm_status_text(c, names) : ""));
      continue;
    }
    f.add(policy_action_name(c.action()), "policy " + c.policy() + ": " + vm_status_text(c, names));
    f.add("backup test", test_text(c));
  }
  name_list omitted;
  for (const auto& disk : vm.disks())
    if (disk.skips_backup()) omitted.add(disk.name());
  f.add("backup off", omitted.text());
}

json policies_json(const pb::Vm& vm) { return vm_statuses_json(vm.policies()); }

}  // namespace blixard::cli
