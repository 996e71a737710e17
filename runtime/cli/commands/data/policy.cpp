// The `policy` commands: definitions and requests. A command that sets a target or its secrets
// first has a node test the target:
//
//   policy create, policy set:  policy list ─► a node connects to the target ─► send the command
#include "runtime/cli/commands/data/policy.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <set>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "runtime/base/text/calendar.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/data/target_request.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/tenant_names.hpp"
#include "runtime/cli/core/waiting.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using P = pb::Policy;

constexpr std::array new_policy_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array policy_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "policy"}};
constexpr std::array target_arg{arg_spec{.name = "TARGET"}};

constexpr flag_spec on_or_off(std::string_view name, std::string_view help,
                              std::string_view by_default) {
  return {.name = name,
          .value = "on|off",
          .help = help,
          .kind = completes::choice,
          .choices = "on|off",
          .by_default = by_default};
}

constexpr std::string_view standby_group = "With --do follow";

constexpr std::array shared_flags{
    flag_spec{.name = "--label",
              .value = "K=V",
              .help = "select VMs with this label; also K (any value), !K and K!=V",
              .repeated = true},
    flag_spec{.name = "--vm",
              .value = "NAME",
              .help = "select this VM",
              .kind = completes::vm,
              .repeated = true},
    flag_spec{.name = "--all",
              .help = "select all VMs of the tenant; backups also include its detached disks"},
    flag_spec{.name = "--at",
              .value = "HH:MM",
              .help = "time of day at which the policy runs",
              .by_default = "02:00"},
    flag_spec{
        .name = "--every",
        .value = "TIME",
        .help = "also run at this interval from --at, such as 15m or 6h; `day` means once a day",
        .by_default = "day; with --do follow 15m"},
    flag_spec{.name = "--on",
              .value = "DAYS",
              .help = "days on which the policy runs, such as mon-fri or sat,sun",
              .by_default = "daily"},
    flag_spec{.name = "--zone",
              .value = "ZONE",
              .help = "time zone for --at, such as Europe/Berlin",
              .by_default = "your local time zone"},
    flag_spec{
        .name = "--keep",
        .value = "RULES",
        .help = "retention rules: 7d,4w,6m,2y keeps one backup or snapshot for each of the last 7 "
                "days, 4 weeks, 6 months and 2 years; a plain number N keeps the newest N, and is "
                "24 if you omit it with --every",
        .by_default = "7d,4w,6m; for snapshots 7d; for copies 8,7d"},
    flag_spec{.name = "--to",
              .value = "URL",
              .help = "backup target: s3://HOST/BUCKET/DIR, sftp://USER@HOST/DIR, or a /DIRECTORY "
                      "that is shared by all hosts"},
    secrets_flag,
    flag_spec{.name = "--merge-secrets",
              .help = "replace only the secrets that --secrets contains, such as one key, and keep "
                      "the target's other ones",
              .group = advanced_group,
              .level = merged_secrets_level},
    flag_spec{
        .name = "--init",
        .help = "start over on a target that has lost its backups; make sure that it is mounted"},
    flag_spec{
        .name = "--limit-upload",
        .value = "SIZE",
        .help = "maximum upload per second for each backup, such as 10M; `none` means no limit",
        .by_default = "none"},
    flag_spec{.name = "--time-limit",
              .value = "TIME",
              .help = "stop a backup or snapshot that takes longer than this, such as 90m",
              .by_default = "12h"},
    freeze_flag,
    flag_spec{.name = "--check-share",
              .value = "SHARE",
              .help = "how much of each repository the daily check downloads, such as 1/100 or "
                      "10%; also `all` or `none`",
              .by_default = "1/30"},
    on_or_off("--test", "once a day, restore the backup of one VM and check that it boots", "on"),
    flag_spec{.name = "--expect",
              .value = "TEXT",
              .help = "console text that shows that the tested VM has booted",
              .by_default = "login:"},
    on_or_off("--unattached-disks", "also back up all detached disks of the tenant",
              "on with --all"),
    flag_spec{.name = "--local-target",
              .value = "on|off",
              .help = "accept a target on the same file system as the disks",
              .kind = completes::choice,
              .choices = "on|off",
              .by_default = "off",
              .group = "With a directory as the target",
              .level = safe_backups_level},
    on_or_off("--cluster-state", "also back up the cluster state",
              "on if --tenant is default or '*'"),
    flag_spec{.name = "--from",
              .value = "URL",
              .help = "the target that has the backups",
              .group = standby_group},
    flag_spec{.name = "--pool",
              .value = "POOL",
              .help = "pool for the copies, and for the disks after a failover; "
                      "`none` keeps the names of their pools",
              .kind = completes::name,
              .by_default = "none",
              .group = standby_group},
    flag_spec{.name = "--map-pool",
              .value = "OLD=NEW",
              .help = "what a pool of the followed cluster is called here",
              .repeated = true,
              .by_default = "none",
              .group = standby_group},
    flag_spec{.name = "--map-network",
              .value = "OLD=NEW",
              .help = "what a network of the followed cluster is called here",
              .repeated = true,
              .by_default = "none",
              .group = standby_group},
    flag_spec{.name = "--late-after",
              .value = "TIME",
              .help = "a VM is late if its newest copy is older than this",
              .by_default = "26h",
              .group = standby_group}};

template <class... More>
constexpr auto with_shared(flag_spec first, flag_spec next, More... more) {
  std::array<flag_spec, shared_flags.size() + 2 + sizeof...(more)> out{first};
  auto* end = std::ranges::copy(shared_flags, out.data() + 1).out;
  for (const auto& flag : {next, more...}) *end++ = flag;
  return out;
}
constexpr auto policy_create_flags =
    with_shared({.name = "--do",
                 .value = "WHAT",
                 .help = "action to perform on the selected VMs; `follow` keeps copies of a "
                         "cluster's backups, for a standby site",
                 .kind = completes::choice,
                 .choices = "backup|snapshot|start|stop|follow",
                 .by_default = "backup"},
                {.name = "--tenant",
                 .value = "T",
                 .help = "tenant whose VMs are selected, or '*' for all tenants",
                 .kind = completes::name,
                 .by_default = "default"},
                flag_spec{.name = "--cluster",
                          .value = "ID",
                          .help = "the cluster whose backups to follow",
                          .by_default = "this",
                          .group = standby_group});
constexpr auto policy_set_flags = [] {
  auto flags = with_shared(
      {.name = "--pause", .help = "pause the policy and its alerts until --resume"},
      {.name = "--resume", .help = "resume the policy, starting with its next scheduled time"},
      which_tenant);
  for (auto& flag : flags) flag = without_default(flag);
  flags.back() = which_tenant;
  flags.back().group = advanced_group;
  return flags;
}();
constexpr std::array policy_list_flags{flag_spec{.name = "--tenant",
                                                 .value = "T",
                                                 .help = "list only the policies of this tenant",
                                                 .kind = completes::name},
                                       stale};
constexpr std::array policy_show_flags{flag_spec{.name = "--limit",
                                                 .value = "N",
                                                 .help = "show at most N VMs",
                                                 .kind = completes::number,
                                                 .by_default = "1000"},
                                       which_tenant, after, stale};
constexpr std::array policy_run_flags{
    full_flag, full_check_flag,
    flag_spec{.name = "--test",
              .help = "with --do follow: test the failover, by booting each VM's newest copy "
                      "without a network"},
    which_tenant};
constexpr std::array policy_delete_flags{which_tenant};
constexpr std::array policy_clear_flags{
    flag_spec{.name = "--vm",
              .value = "VM",
              .help = "delete only the copies of this VM, written as in `policy show NAME`",
              .kind = completes::name},
    yes};
constexpr std::array forget_flags{yes};

checked check_policy_name(const invocation& i) {
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a name", label_hint(i.arg(0)));
}

// ---------------------------------------------------------------- requests

bool names_target(const invocation& i) {
  return i.has("--to") || i.has("--from") || i.has("--secrets") || i.has("--init");
}

void set_keep(P& policy, std::uint32_t last, std::uint32_t days) {
  policy.mutable_keep()->set_last(last);
  policy.mutable_keep()->set_days(days);
}

checked init_following(const invocation& i, P& policy) {
  if (i.has("--to") || i.has("--init") || !i.has("--from"))
    return refuse_flag("--do", "follow reads the target that --from names",
                       "see `help policy create`");
  policy.set_tenant(i.value("--tenant").value_or("*"));
  policy.set_every_minutes(15);
  policy.set_tests(true);
  set_keep(policy, 8, 7);
  return {};
}

/// Sets a new policy's action and the defaults for that action.
checked init_policy(const invocation& i, P& policy) {
  const auto action = i.value("--do").value_or("backup");
  const auto known = split_choices(policy_create_flags.front().choices);
  const auto found = std::ranges::find(known, action);
  if (found == known.end())
    return refuse_value("--do",
                        build::quoted(action) + " is not backup, snapshot, start, stop or follow");
  policy.set_action(static_cast<P::Action>(found - known.begin()));
  policy.set_tenant(i.value("--tenant").value_or(std::string{default_tenant}));
  policy.set_minute(2 * 60);
  if (!i.has("--zone")) policy.set_zone(calendar::local_zone_name());
  if (is_following(policy)) return init_following(i, policy);
  if (i.has("--from") || i.value("--cluster").value_or("this") != "this")
    return refuse("--from and --cluster are only for --do follow");
  if (!i.has("--label") && !i.has("--vm") && !i.has("--all"))
    return refuse("the policy must select VMs", "add --label K=V, --vm NAME or --all");
  if (policy.action() != P::BACKUP && names_target(i))
    return refuse("--to, --secrets and --init are only for --do backup");
  if (policy.action() == P::START || policy.action() == P::STOP)
    return i.has("--at") ? checked{}
                         : refuse_flag("--do", action + " needs --at", "such as --at 18:30");
  set_keep(policy, 0, 7);
  if (policy.action() == P::SNAPSHOT) return {};
  if (!i.has("--to"))
    return refuse("backups need a target", "add --to URL --secrets FILE; see `help policy create`");
  policy.set_tests(true);
  // The cluster state describes the VMs of all tenants, and the target may belong to a single
  // tenant.
  policy.set_with_state(policy.tenant() == default_tenant || policy.tenant() == "*");
  policy.set_unattached_disks(i.has("--all"));
  policy.mutable_keep()->set_weeks(4);
  policy.mutable_keep()->set_months(6);
  return {};
}

tl::expected<pb::Command, error> policy_command_of(const invocation& i) {
  pb::Command command;
  const bool is_new = i.spec->verb == "create";
  auto& change = *(is_new ? command.mutable_policy_create() : command.mutable_policy_set());
  auto& policy = *change.mutable_policy();
  auto ok = check_policy_name(i);
  if (ok && is_new) ok = init_policy(i, policy);
  if (ok) ok = read_policy_flags(i, change);
  if (!ok) return tl::unexpected(ok.error());
  // Below safe_backups_level, the cluster does not derive this from the schedule.
  if (is_new && policy.has_keep() && !i.has("--keep"))
    *policy.mutable_keep() = keep_rules_of(policy);
  policy.set_name(i.args[0]);
  if (!is_new) command.set_tenant(i.value("--tenant").value_or(""));
  if (i.has("--merge-secrets") && !i.has("--secrets"))
    return refuse_flag("--merge-secrets", "needs --secrets");
  change.set_merges_secrets(i.has("--merge-secrets"));
  if (i.has("--pause") && i.has("--resume"))
    return refuse("--pause and --resume cannot be combined");
  if (i.has("--pause") || i.has("--resume")) change.add_fields(P::kPausedFieldNumber);
  policy.set_paused(i.has("--pause"));
  if (change.fields().empty() && !names_target(i))
    return refuse("policy set needs at least one setting to change",
                  "such as --at 03:00 or --pause; see `help policy set`");
  return command;
}

result change_policy(const invocation& i, const request_context& c) {
  return policy_command_of(i).map(
      [&](pb::Command made) { return propose(frame_kind::command, made, c); });
}

result run_or_delete_policy(const invocation& i, const request_context& c) {
  if (auto ok = check_policy_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  if (i.spec->verb == "run")
    (*command.mutable_policy_run() = run_with_options(i)).set_name(i.args[0]);
  else
    command.set_policy_delete(i.args[0]);
  command.set_tenant(i.value("--tenant").value_or(""));
  return propose(frame_kind::command, command, c);
}

result clear_policy(const invocation& i, const request_context& c) {
  const auto vm = i.value("--vm").value_or("");
  pb::Command command;
  auto& clear = *command.mutable_policy_clear();
  clear.set_name(i.args[0]);
  clear.set_tenant(std::string{tenant_in(vm)});
  clear.set_vm(vm.substr(clear.tenant().empty() ? 0 : clear.tenant().size() + 1));
  if (i.has("--vm") && !is_dns_label(clear.vm()))
    return refuse_value("--vm", build::quoted(vm) + " is not a name", label_hint(vm));
  return check_policy_name(i).map([&] { return propose(frame_kind::command, command, c); });
}

result forget_target(const invocation& i, const request_context& c) {
  return check_target_url(i.arg(0)).map([&](const backup_target& parsed_url) {
    pb::Command command;
    command.set_policy_forget(parsed_url.url);
    return propose(frame_kind::command, command, c);
  });
}

result list_policies(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_policy_list()->set_tenant(i.value("--tenant").value_or(""));
  return read_request(query, i, c);
}

result show_policy(const invocation& i, const request_context& c) {
  if (auto ok = check_policy_name(i); !ok) return tl::unexpected(ok.error());
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  auto& wanted = *query.mutable_policy_show();
  wanted.set_name(i.args[0]);
  wanted.set_tenant(i.value("--tenant").value_or(""));
  wanted.set_limit(*most);
  wanted.set_time_ms(c.now_ms);
  wanted.set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- procedures

/// Tests the target before the policy is stored, so that a wrong passphrase or a missing directory
/// is reported now and not at the first scheduled run.
class target_check final : public procedure {
 public:
  explicit target_check(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        op_(plan.op),
        target_request_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    auto made = policy_command_of(inv_);
    if (!made) return finish_with(made.error());
    command_ = std::move(*made);
    pb::Query query;
    query.mutable_policy_list()->set_omits_count(true);
    return send_one(read_request(query, inv_, context(now)));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (is_proposed_) return finish_with(result_of(r));
    if (which == 0) {
      auto got = result_of(r);
      return got.ok() ? test_target(got.answer->policies(), now) : finish_with(std::move(got));
    }
    if (auto next = target_request_.on_reply(r)) return std::move(*next);
    return is_following(policy_) ? on_listing(target_request_.end(), now)
                                 : on_contact(target_request_.end(), now);
  }

  task::step on_timer(task_clock /*now*/) override { return target_request_.on_timer(); }

 private:
  task::step test_target(const pb::PolicyItems& known, task_clock now) {
    const bool is_new = command_.has_policy_create();
    const auto existing_policy = std::ranges::find_if(known.items(), [&](const P& p) {
      const auto owner = is_new ? change().policy().tenant() : command_.tenant();
      // A policy with a key of its own leaves the name free for other tenants.
      return p.name() == inv_.args[0] &&
             (p.tenant() == owner || owner.empty() || (is_new && p.key().empty()));
    });
    // The name is taken (create) or unknown (set). Let the cluster report that, and leave the
    // target untouched.
    if ((existing_policy == known.items().end()) != is_new) return send_command(now);
    policy_ = is_new ? change().policy() : *existing_policy;
    const auto* const flag = is_following(policy_) ? "--from" : "--to";
    if (policy_.url().empty() || inv_.has(is_following(policy_) ? "--to" : "--from") ||
        (is_following(policy_) && inv_.has("--init")))
      return finish_with(refuse("--to, --secrets and --init are only for backup policies, and "
                                "--from and --secrets for those that follow")
                             .value());
    if (!inv_.has(flag)) inv_.flags[flag] = {policy_.url()};
    const auto target = target_of(inv_, flag);
    if (!target) return finish_with(target.error());
    const auto writes_there = [&](const P& p) {
      return p.url() == target->url() && !is_following(p);
    };
    is_known_ = std::ranges::any_of(known.items(), writes_there) ||
                std::ranges::count(known.idle_targets(), target->url()) != 0;
    // A policy that follows a target may use the secrets that a deleted one has left there.
    const bool is_in_use = std::ranges::contains(known.items(), target->url(), &P::url);
    if (!is_known_ && !is_in_use && !inv_.has("--secrets"))
      return finish_with(
          refuse("the cluster does not have the secrets of this target",
                 "add --secrets FILE with the line RESTIC_PASSWORD=..., or --secrets -")
              .value());
    change().set_secrets(target->secrets());
    given_ = parse_target(target->url(), target->secrets()).value_or(backup_target{});
    pb::StoreErrand store_request;
    *store_request.mutable_target() = *target;
    if (change().merges_secrets()) store_request.set_merges_for(inv_.args[0]);
    if (is_following(policy_)) {  // a contact would write to the target
      store_request.mutable_list();
      return target_request_.start(std::move(store_request));
    }
    // A known target that is empty is probably not mounted. A passphrase that was meant for a shell
    // may open an existing target, but never encrypts a new one.
    const bool may_create = (!is_known_ || inv_.has("--init")) && !given_.is_meant_for_shell;
    store_request.mutable_contact()->set_may_create(may_create && !inv_.has("--dry-run"));
    store_request.mutable_contact()->set_is_dry_run(may_create && inv_.has("--dry-run"));
    return target_request_.start(std::move(store_request));
  }

  /// A cluster may follow its own backups before it has any, if it writes to the target.
  task::step on_listing(command_result got, task_clock now) {
    if (!got.ok()) return finish_with(std::move(got));
    const auto wanted = policy_.followed_cluster();
    bool is_there = wanted == 0 && is_known_;
    std::set<std::uint64_t> others;
    for (const auto& store : got.answer->store_report().stores()) {
      is_there = is_there || (wanted == 0 ? store.is_ours() : store.cluster() == wanted);
      others.insert(store.cluster());
    }
    if (is_there) return send_command(now);
    name_list ids;
    for (const auto id : others) ids.add(hex_digits(id));
    return finish_with(make_error(
        errc::not_found,
        "the target has no backups of " + (wanted == 0 ? "this cluster" : hex_digits(wanted)),
        ids.empty() ? "take them first" : "--cluster can be " + ids.text()));
  }

  task::step on_contact(command_result got, task_clock now) {
    const bool is_empty = got.failure.code == errc::not_found;
    if (!got.ok() && is_empty && given_.is_meant_for_shell)
      return finish_with(
          refuse_value("--secrets", "a new target cannot have a secret with shell syntax",
                       "write the value itself; in single quotes, the text is accepted as it is")
              .value());
    if (!got.ok() && is_empty && is_known_ && !inv_.has("--init"))
      got.failure.hint += "; if its backups are lost, add --init to start over";
    if (!got.ok()) return finish_with(std::move(got));
    const bool is_created = got.answer->store_report().created();
    change().set_emptied(is_created && is_known_);
    change().set_is_local(got.answer->store_report().is_local());
    change().mutable_policy()->set_is_target_new(is_created && inv_.has("--dry-run"));
    auto next = send_command(now);
    if (inv_.has("--init") && !is_created)
      next.note = "--init had no effect: the target is not empty";
    return next;
  }

  pb::PolicySet& change() {
    return *(command_.has_policy_create() ? command_.mutable_policy_create()
                                          : command_.mutable_policy_set());
  }

  task::step send_command(task_clock now) {
    is_proposed_ = true;
    return send_one(propose(frame_kind::command, command_, context(now)));
  }

  [[nodiscard]] request_context context(task_clock now) const {
    return {.now_ms = now.wall_ms, .client = op_.client, .seq = op_.seq, .timeout_ms = timeout_ms_};
  }

  invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  pb::Command command_;
  P policy_;  // as it is, or as it is being created
  target_request target_request_;
  backup_target given_;    // empty without --secrets
  bool is_known_ = false;  // the cluster has used the target before
  bool is_proposed_ = false;
};

std::unique_ptr<procedure> make_target_check(const procedure_plan& plan) {
  return names_target(plan.inv) ? std::make_unique<target_check>(plan) : nullptr;
}

tl::expected<std::string, error> progress_of_policy_run(const pb::Answer& shown, log_index begun) {
  int left = 0;
  name_list failed;
  if (std::ranges::any_of(shown.policies().items(), &pb::Policy::has_sweep))
    return "selecting the VMs";
  for (const auto& policy : shown.policies().items()) {
    const auto count = [&](const pb::Cover& one) {
      // A policy that follows may always have some run in progress.
      if (one.asked() != 0 || (one.has_running() && !is_following(policy)))
        ++left;
      else if (one.ended_id() > begun.value() && one.has_failure())
        failed.add(one.vm().empty() ? "the list of VMs" : shown_name(one.tenant(), one.vm()));
    };
    if (is_following(policy)) count(policy.state());
    std::ranges::for_each(policy.covers(), count);
  }
  if (left != 0) return "runs left: " + std::to_string(left);
  if (!failed.empty())
    return refuse("the run failed for " + failed.text(), "see `policy list`", errc::invalid_state);
  if (shown.policies().truncated())
    return refuse("the policy selects more VMs than --wait can follow",
                  "the run continues; see `task list`", errc::too_large);
  return {};
}

tl::expected<std::string, error> progress_of_tests(const pb::Answer& shown, log_index /*begun*/) {
  const auto& policy = shown.policies().items(0);
  const auto left = std::ranges::count_if(policy.covers(), &pb::Cover::test_owed);
  if (policy.has_sweep() || left != 0) return "tests left: " + std::to_string(left);
  name_list failed;
  for (const auto& one : policy.covers())
    if (!one.followed().is_disk() && !one.followed().is_outdated() &&
        (one.has_untried() || one.test().verdict() != pb::BackupTest::PASSED))
      failed.add(shown_name(one.tenant(), one.vm()));
  if (failed.empty() && !policy.covers().empty() && !shown.policies().truncated()) return {};
  return refuse(failed.empty() ? "there are no copies, or more than --wait can follow"
                               : "these VMs have not booted: " + failed.text(),
                "see `policy show " + policy.name() + "`", errc::invalid_state);
}

std::unique_ptr<procedure> follow_policy_run(const procedure_plan& plan,
                                             const command_result& applied) {
  return follow_object(plan, applied,
                       plan.inv.has("--test") ? progress_of_tests : progress_of_policy_run);
}

}  // namespace

pb::PolicyRun run_with_options(const invocation& i) {
  pb::PolicyRun out;
  if (i.has(full_flag.name)) out.mutable_options()->set_full(true);
  if (i.has(full_check_flag.name)) out.mutable_options()->set_full_check(true);
  if (i.has("--test")) out.mutable_options()->set_test(true);
  return out;
}

const resource& policy_resource() {
  static const resource all{
      .commands =
          {{"policy", "create", new_policy_arg, policy_create_flags,
            "schedule backups, snapshots, starts or stops of VMs, or copies for a standby",
            "policy create nightly --label env=prod --to /mnt/backups --secrets FILE",
            contract::log_entry(harmless, "Policy"), action::request, change_policy,
            make_target_check},
           {"policy", "set", policy_arg, policy_set_flags,
            "change, pause or resume a policy, or set its secrets",
            "policy set nightly --keep 14d,6m", contract::log_entry(harmless, "Policy"),
            action::request, change_policy, make_target_check},
           {"policy", "show", policy_arg, policy_show_flags,
            "show a policy and the status of each of its VMs", "policy show nightly",
            contract::read("Policy"), action::request, show_policy},
           {"policy", "list", no_args, policy_list_flags, "list all policies and their problems",
            "policy list", contract::read("PolicyList"), action::request, list_policies},
           {"policy", "run", policy_arg, policy_run_flags,
            "run a policy now, in addition to its schedule", "policy run nightly",
            contract::log_entry(
                stops("If the policy is one that stops VMs, they are shut down now.")
                    .unless("--test|--full|--full-check"),
                "Policy")
                .followed_by(follow_policy_run),
            action::request, run_or_delete_policy},
           {"policy", "delete", policy_arg, policy_delete_flags,
            "delete a policy; its backups and snapshots are kept", "policy delete nightly",
            contract::log_entry(destroys(
                "The policy is deleted, so it runs no more. Its backups and snapshots are kept.")),
            action::request, run_or_delete_policy},
           {"policy", "clear", policy_arg, policy_clear_flags,
            "delete the copies of a policy that follows backups", "policy clear site-a --vm web",
            contract::log_entry(destroys("The standby copies are deleted permanently.")),
            action::request, clear_policy},
           {"policy", "forget", target_arg, forget_flags,
            "remove the stored secrets of an unused backup target", "policy forget /mnt/backups",
            contract::log_entry(destroys("The stored secrets are deleted. Without the passphrase, "
                                         "the backups on this target cannot be read.")),
            action::request, forget_target}},
      .views = {policies_view()}};
  return all;
}

}  // namespace blixard::cli
