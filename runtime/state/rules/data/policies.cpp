// The client commands for policies, and the permissions that they require. See policies.hpp.
#include "runtime/state/rules/data/policies.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/check_share.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/freeze_limit.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/run_limit.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/command_events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/namesakes.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using P = pb::Policy;

// Short, because a snapshot's name contains the policy's name and a date.
constexpr std::size_t policy_name_max_bytes = 32;
constexpr int selectors_max = 16;
constexpr int named_vms_max = 256;
constexpr std::size_t policy_text_max_bytes = 512;
constexpr std::size_t secrets_max_bytes = 16 * std::size_t{1024};
constexpr std::uint64_t kept_backups_max = 10'000;
constexpr std::uint64_t kept_snapshots_max = 100;
constexpr std::uint32_t minutes_of_a_day = 24 * 60;
constexpr std::uint32_t each_weekday = 0x7f;

/// The fields that `policy set` can change. `policy create` also sets the name, tenant and action.
constexpr std::array settable{P::kLabelsFieldNumber,        P::kVmsFieldNumber,
                              P::kMinuteFieldNumber,        P::kWeekdaysFieldNumber,
                              P::kZoneFieldNumber,          P::kKeepFieldNumber,
                              P::kUrlFieldNumber,           P::kUploadKibFieldNumber,
                              P::kWithStateFieldNumber,     P::kTestsFieldNumber,
                              P::kExpectFieldNumber,        P::kPausedFieldNumber,
                              P::kLimitSecondsFieldNumber,  P::kEveryMinutesFieldNumber,
                              P::kFreezeSecondsFieldNumber, P::kUnattachedDisksFieldNumber,
                              P::kCheckPartsFieldNumber,    P::kPoolFieldNumber,
                              P::kPoolsFieldNumber,         P::kNetworksFieldNumber,
                              P::kLateSecondsFieldNumber,   P::kAcceptsLocalTargetFieldNumber};

policy_table& policy_rows(const command_context& w) { return std::get<policy_table>(w.tables.all); }
target_table& target_rows(const command_context& w) { return std::get<target_table>(w.tables.all); }

/// Returns null and sets the error in `answer` unless the command means exactly one policy.
const P* policy_of_command(const command_context& w, std::string_view name, pb::Answer& answer) {
  const auto found =
      find_policy(w.tables, name, w.tables.scratch.tenant(), w.tables.caller_permissions);
  if (!found) set_error(answer, found.error());
  return found.value_or(nullptr);
}

bool policy_change_sets(const pb::PolicySet& change, int field) {
  return std::ranges::count(change.fields(), static_cast<std::uint32_t>(field)) != 0;
}

// ---------------------------------------------------------------- permissions

/// A backup policy requires the admin role, because backups protect against an operator's mistakes.
void require_policy_role(const P& policy, std::string_view what, permission_check& j) {
  j.require(policy.action() == P::BACKUP ? pb::ROLE_ADMIN : pb::ROLE_OPERATOR,
            tenant_or_default(policy.tenant()), what);
}

/// Setting a target requires an admin of all tenants: nodes write to it as their own user, and
/// connect to it from inside the network.
void require_target_role(permission_check& j) {
  j.require(pb::ROLE_ADMIN, everywhere, "setting a backup target or its secrets");
}

void authorize_policy_create(const machine::tables& t, const pb::Command& c, permission_check& j) {
  if (t.level() >= standby_level) require_standby_role(c.policy_create().policy(), j);
  require_policy_role(c.policy_create().policy(), "`policy create`", j);
  if (c.policy_create().policy().action() == P::BACKUP) require_target_role(j);
}

void authorize_named_policy(const machine::tables& t, const pb::Command& c, const std::string& name,
                            std::string_view what, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, what);
  if (const auto* policy = find_policy(t, name, c.tenant(), j.has()).value_or(nullptr)) {
    require_standby_role(*policy, j);
    require_policy_role(*policy, what, j);
  }
}

void authorize_policy_set(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& change = c.policy_set();
  authorize_named_policy(t, c, change.policy().name(), "`policy set`", j);
  if (policy_change_sets(change, P::kUrlFieldNumber) || !change.secrets().empty() ||
      (t.level() >= policy_checks_level && change.emptied()))
    require_target_role(j);
  if (policy_change_sets(change, P::kWithStateFieldNumber))
    j.require(pb::ROLE_ADMIN, everywhere, "--cluster-state");
}

void authorize_policy_delete(const machine::tables& t, const pb::Command& c, permission_check& j) {
  authorize_named_policy(t, c, c.policy_delete(), "`policy delete`", j);
}

void authorize_policy_run(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& run = c.policy_run();
  if (!run.vm().empty())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(run.tenant()), "`backup run`");
  j.require_in_any_tenant(pb::ROLE_OPERATOR, "`policy run`");
  if (const auto* policy = find_policy(t, run.name(), c.tenant(), j.has()).value_or(nullptr)) {
    require_standby_role(*policy, j);
    j.require(pb::ROLE_OPERATOR, policy->tenant(), "`policy run`");
  }
}

// ---------------------------------------------------------------- validation

bool is_plain(const std::string& text) {
  return text.size() <= policy_text_max_bytes && std::ranges::none_of(text, [](char c) {
           return static_cast<unsigned char>(c) < ' ' || c == 0x7f;
         });
}

/// These functions return an error message, or an empty string if the policy is valid.
std::string policy_selection_error(const P& policy) {
  if (policy.tenant() != everywhere && !is_dns_label(policy.tenant()))
    return "tenant " + quote(policy.tenant()) + name_rule;
  if (policy.labels_size() > selectors_max || policy.vms_size() > named_vms_max)
    return "a policy can have at most " + std::to_string(selectors_max) + " labels and " +
           std::to_string(named_vms_max) + " VM names";
  for (const auto& label : policy.labels())
    if (label.key().empty() || !is_plain(label.key()) || !is_plain(label.value()))
      return "label " + quote(label.key()) + " is empty, too long, or has a control character";
  for (const auto& vm : policy.vms())
    if (!is_dns_label(vm)) return "VM " + quote(vm) + name_rule;
  return {};
}

std::string policy_action_error(const P& policy) {
  if (!P::Action_IsValid(policy.action()))
    return "this version does not support the policy's action";
  const auto& keep = policy.keep();
  const auto kept =
      std::uint64_t{keep.last()} + keep.days() + keep.weeks() + keep.months() + keep.years();
  const bool backs_up = policy.action() == P::BACKUP;
  const auto keep_limit = backs_up ? kept_backups_max : kept_snapshots_max;
  if (is_power_policy(policy) && kept != 0) return "--keep is only for backups and snapshots";
  if (!is_power_policy(policy) && (kept == 0 || kept > keep_limit))
    return "--keep must keep 1 to " + std::to_string(keep_limit) + " in total";
  if (policy.limit_seconds() > (is_power_policy(policy) ? 0 : run_limit::most_seconds))
    return "--time-limit is only for backups and snapshots, and can be at most " +
           run_limit::text_of(run_limit::most_seconds);
  if (is_power_policy(policy) && (policy.every_minutes() != 0 || policy.freeze_seconds() != 0))
    return "--every and --freeze-timeout are only for backups and snapshots";
  if (policy.every_minutes() != 0 && minutes_of_a_day % policy.every_minutes() != 0)
    return "--every must divide a day evenly, such as 15m, 2h or 6h";
  if (policy.freeze_seconds() > freeze_limit::max_seconds)
    return "--freeze-timeout can be at most " + run_limit::text_of(freeze_limit::max_seconds);
  if (backs_up && policy.url().empty()) return "a backup policy needs a target: add --to";
  const bool has_target = backs_up || is_following(policy);
  if (has_target && policy.url().empty()) return "--do follow needs a target: add --from";
  if ((!has_target && (!policy.url().empty() || policy.tests() || !policy.expect().empty())) ||
      (!backs_up && (policy.upload_kib() != 0 || policy.with_state())))
    return "--to, --limit-upload, --test, --expect and --cluster-state are only for backups";
  if (!backs_up && policy.unattached_disks()) return "--unattached-disks is only for backups";
  if (!backs_up && policy.accepts_local_target()) return "--local-target is only for backups";
  if (policy.has_check_parts() && (!has_target || policy.check_parts() > check_parts_max))
    return "--check-share is only for backups, and must be at least 1/" +
           std::to_string(check_parts_max);
  if (!is_plain(policy.url()) || !is_plain(policy.expect()))
    return "--to or --expect is too long, or has a control character";
  return {};
}

std::string policy_error(const P& policy) {
  if (!is_dns_label(policy.name())) return "policy " + quote(policy.name()) + name_rule;
  if (policy.name().size() > policy_name_max_bytes)
    return "a policy name can have at most " + std::to_string(policy_name_max_bytes) +
           " characters";
  if (policy.minute() >= minutes_of_a_day || policy.weekdays() > each_weekday ||
      policy.zone().empty() || !is_plain(policy.zone()))
    return "the policy's time, days or time zone is not valid";
  auto problem = policy_selection_error(policy);
  return problem.empty() ? policy_action_error(policy) : problem;
}

void answer_and_store(const command_context& w, P policy, pb::Answer& answer) {
  *answer.mutable_policies()->add_items() =
      w.level() >= policy_checks_level ? with_warnings(w.tables, policy) : policy;
  policy_rows(w).put(std::move(policy));
}

/// Makes every policy of the target forget its backups, as if it had been given another target.
void forget_backups_on(const command_context& w, const std::string& url) {
  policy_rows(w).frozen().items.for_each([&](const policy_table::item& i) {
    if (url.empty() || i.message->url() != url) return;
    P policy = *i.message;
    policy.set_url_index(w.applied.value());
    begin_sweep(policy);
    policy_rows(w).put(std::move(policy));
  });
}

/// Validates and stores the policy, along with the target's secrets if the command has any.
void store_policy(const command_context& w, P policy, const pb::PolicySet& request,
                  pb::Answer& answer) {
  auto secrets = request.secrets();
  if (auto problem = policy_error(policy); !problem.empty())
    return refuse(answer, errc::invalid_argument, std::move(problem));
  if (w.level() >= merged_secrets_level && request.merges_secrets() && !secrets.empty()) {
    pb::BackupTarget given;
    given.set_url(policy.url());
    given.set_secrets(secrets);
    auto merged = merge_with_stored_secrets(w.tables, policy.name(), given);
    if (!merged) return set_error(answer, merged.error());
    secrets = std::move(*merged);
  }
  if (secrets.size() > secrets_max_bytes || (!secrets.empty() && policy.url().empty()))
    return refuse(answer, errc::invalid_argument,
                  "--secrets is only for backups, and can be at most 16 KiB");
  if (!check_standby_settings(w, policy, answer)) return;
  const auto key = is_following(policy) ? own_secrets_key(policy) : policy.url();
  const bool is_new =
      secrets.empty() ? lacks_secrets(target_rows(w), policy) : target_rows(w).find(key) == nullptr;
  if (is_new && secrets.empty() && policy.url_index() == w.applied.value())
    return refuse(answer, errc::invalid_argument,
                  "the cluster does not have the secrets of this target", "add --secrets FILE");
  if (is_new && !secrets.empty() && target_rows(w).items().size() >= targets_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(targets_max) + " targets, its limit",
                  "`policy list` shows the targets that no policy uses; see `help policy forget`");
  if (!w.tables.has_capacity(policy.ByteSizeLong() + secrets.size(), answer)) return;
  if (!secrets.empty()) {
    pb::BackupTarget target;
    target.set_url(key);
    target.set_secrets(secrets);
    target_rows(w).put(std::move(target));
  }
  begin_sweep(policy);
  record_change(w, policy);
  const auto url = policy.url();
  answer_and_store(w, std::move(policy), answer);
  if (w.level() >= safe_backups_level)
    answer.mutable_policies()->mutable_items(0)->set_is_target_new(
        request.policy().is_target_new());
  if (w.level() >= policy_checks_level && request.emptied()) forget_backups_on(w, url);
}

/// Copies the settable fields that are listed in `fields` from `given` to `policy`.
template <class Fields>
void copy_policy_fields(const command_context& w, P& policy, P given, const Fields& fields) {
  if (w.level() < policy_intervals_level) {
    given.clear_every_minutes();
    given.clear_freeze_seconds();
  }
  if (w.level() < backup_coverage_level) given.clear_unattached_disks();
  if (w.level() < check_share_level) given.clear_check_parts();
  if (w.level() < safe_backups_level) given.clear_accepts_local_target();
  if (w.level() < standby_level) clear_standby_settings(given);
  std::vector<const google::protobuf::FieldDescriptor*> taken;
  for (const int field : settable)
    if (std::ranges::any_of(fields, [field](auto f) { return static_cast<int>(f) == field; }))
      taken.push_back(P::descriptor()->FindFieldByNumber(field));
  P::GetReflection()->SwapFields(&policy, &given, taken);
}

// ---------------------------------------------------------------- commands

bool backs_up_all_vms(const P& policy) {
  return policy.action() == P::BACKUP && policy.labels().empty() && policy.vms().empty();
}

/// Gives a policy the detached disks when it comes to select all VMs, and takes them back when it
/// no longer does. An explicit --unattached-disks on stays.
void adapt_to_selection(P& policy) {
  if (policy.unattached_disks() && !policy.has_implied_disks()) return;
  policy.set_unattached_disks(backs_up_all_vms(policy));
  policy.set_has_implied_disks(backs_up_all_vms(policy));
}

/// Updates the settings that follow from others, unless the command names them. `old` is empty for
/// a new policy.
void derive_settings(const P& old, const pb::PolicySet& change, P& policy) {
  const bool is_new = old.name().empty();
  // Clients send this default for the sake of lower levels. Here it follows the schedule.
  if (is_new && !policy_change_sets(change, P::kKeepFieldNumber) && policy.every_minutes() != 0 &&
      !is_following(policy) && policy.keep().last() == recent_runs_kept)
    policy.mutable_keep()->clear_last();
  if (policy_change_sets(change, P::kUnattachedDisksFieldNumber)) {
    policy.clear_has_implied_disks();
  } else if (is_new || backs_up_all_vms(old) != backs_up_all_vms(policy)) {
    if (is_new) policy.set_has_implied_disks(backs_up_all_vms(policy));
    adapt_to_selection(policy);
  }
  if (policy.url() == old.url()) return;
  policy.set_is_target_local(change.is_local());
  if (!is_new && !policy_change_sets(change, P::kAcceptsLocalTargetFieldNumber))
    policy.clear_accepts_local_target();
}

/// Enforces the policy limits, so that one tenant cannot use up the table. Returns false and sets
/// the error in `answer` if a limit is reached.
bool check_policy_limits(const command_context& w, std::string_view tenant, pb::Answer& answer) {
  const auto& all = policy_rows(w).items();
  const auto reject = [&](const std::string& who, std::size_t count, const char* limit) {
    refuse(answer, errc::quota_exceeded, who + " has " + std::to_string(count) + limit,
           "see `policy list`; one policy can select many VMs by label");
    return false;
  };
  if (all.size() >= policies_max) return reject("the cluster", all.size(), " policies, its limit");
  if (w.tables.caller_permissions.in(everywhere) >= pb::ROLE_ADMIN) return true;
  std::size_t own = 0;
  all.for_each([&](const policy_table::item& i) { own += i.message->tenant() == tenant ? 1 : 0; });
  constexpr const char* by_admins = " policies; only an admin of all tenants can add more";
  if (own >= policies_of_a_tenant_max) return reject("tenant " + quote(tenant), own, by_admins);
  return all.size() + policies_for_admins < policies_max ||
         reject("the cluster", all.size(), by_admins);
}

/// Backups on a target carry their policy's name, and so do a standby's copies. Only admins of all
/// tenants create those policies, so their names can stay cluster-wide.
std::string key_for_new_policy(const command_context& w, const P& wanted) {
  const bool is_cluster_wide = w.level() < tenant_names_level || wanted.tenant() == everywhere ||
                               wanted.action() == P::BACKUP || is_following(wanted);
  return is_cluster_wide ? "" : key_in_tenant(tenant_or_default(wanted.tenant()), wanted.name());
}

/// No VM may have two policies of one name.
bool is_policy_name_taken(const command_context& w, const P& wanted, const std::string& key) {
  const auto is_in_the_way = [&](const P& other) {
    return other.key() == key || other.tenant() == tenant_or_default(wanted.tenant()) ||
           other.tenant() == everywhere || wanted.tenant() == everywhere;
  };
  return !namesakes_in(policy_rows(w), wanted.name(), is_in_the_way).empty();
}

void create_policy(const command_context& w, const pb::PolicySet& request, pb::Answer& answer) {
  const auto& wanted = request.policy();
  const auto key = key_for_new_policy(w, wanted);
  if (is_policy_name_taken(w, wanted, key))
    return refuse(answer, errc::already_exists,
                  "policy " + quote(wanted.name()) + " already exists",
                  "choose another name, or see `help policy set`", {.names = {wanted.name()}});
  if (!check_policy_limits(w, tenant_or_default(wanted.tenant()), answer)) return;
  P policy;
  copy_policy_fields(w, policy, wanted, settable);
  policy.set_name(wanted.name());
  policy.set_key(key);
  policy.set_tenant(std::string{tenant_or_default(wanted.tenant())});
  policy.set_action(wanted.action());
  if (is_following(policy)) policy.set_followed_cluster(wanted.followed_cluster());
  policy.set_created_ms(w.time_ms);
  policy.set_turn(w.applied.value());
  policy.set_url_index(w.applied.value());
  if (w.level() >= safe_backups_level) derive_settings({}, request, policy);
  store_policy(w, std::move(policy), request, answer);
}

/// No later test would replace them.
void forget_untried_tests(const command_context& w, const std::string& policy) {
  auto& covers = std::get<coverage_table>(w.tables.all);
  const auto keys = covers.of(policy).problem_rows;
  keys.for_each([&](const std::string& key) {
    auto row = *covers.find(key);
    row.clear_untried();
    covers.put(std::move(row));
  });
}

void set_policy(const command_context& w, const pb::PolicySet& change, pb::Answer& answer) {
  const auto* old = policy_of_command(w, change.policy().name(), answer);
  if (old == nullptr) return;
  const auto key = key_of_policy(*old);
  P policy = *old;
  copy_policy_fields(w, policy, change.policy(), change.fields());
  if (policy.url() != old->url()) policy.set_url_index(w.applied.value());
  if (w.level() >= safe_backups_level) derive_settings(*old, change, policy);
  const bool schedule_changed = policy.minute() != old->minute() || policy.zone() != old->zone() ||
                                policy.weekdays() != old->weekdays() ||
                                policy.every_minutes() != old->every_minutes();
  // A new schedule applies from now on, including today. Dates missed during a pause are skipped.
  if (schedule_changed) policy.clear_date();
  if (schedule_changed || policy.paused() != old->paused()) {
    policy.clear_next_ms();
    policy.set_turn(w.applied.value());
  }
  const bool ends_tests = old->tests() && !policy.tests() && w.level() >= skipped_switches_level;
  store_policy(w, std::move(policy), change, answer);
  if (ends_tests && answer.error() == 0) forget_untried_tests(w, key);
}

/// The policy's backups and snapshots are kept, and so are the secrets needed to read them.
void delete_policy(const command_context& w, const std::string& name, pb::Answer& answer) {
  const auto* policy = policy_of_command(w, name, answer);
  if (policy == nullptr) return;
  const auto policy_key = key_of_policy(*policy);
  if (!copies_below(w.tables, policy_key).empty())
    return refuse(answer, errc::invalid_state, "policy " + quote(name) + " still has copies",
                  "pause it, and delete them with `policy clear " + name + "`");
  if (policy->key().empty()) target_rows(w).erase(own_secrets_key(*policy));
  auto& covers = std::get<coverage_table>(w.tables.all);
  std::vector<std::string> keys;
  const auto first = cover_key(policy_key, 0);
  covers.items().for_each_from(std::string_view{first}, [&](const coverage_table::rows::item& i) {
    if (policy_key_of(*i.message) != policy_key) return false;
    keys.push_back(i.message->key());
    return true;
  });
  for (const auto& key : keys) covers.erase(key);
  auto& runs = std::get<run_table>(w.tables.all);
  runs.frozen().items.for_each([&](const run_table::item& i) {
    if (policy_key_of(*i.message) != policy_key) return;
    pb::Run run = *i.message;
    run.set_cancelled(true);
    runs.put(std::move(run));
  });
  emit_deletion_event(w);
  policy_rows(w).erase(policy_key);
  answer.mutable_done();
}

void refuse_without_secrets(pb::Answer& answer, const P& policy) {
  refuse(answer, errc::invalid_state,
         "policy " + quote(policy.name()) + " is missing the secrets of its target",
         "`policy set " + policy.name() + " --secrets FILE` provides them");
}

/// A request that is still pending keeps its options.
template <class Pending>
void add_options(const command_context& w, const pb::PolicyRun& request, Pending& to) {
  if (w.level() >= backup_coverage_level && request.has_options())
    to.mutable_options()->MergeFrom(request.options());
}

void run_for_vm(const command_context& w, const pb::PolicyRun& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  auto vm = w.vms_and_nodes.vm(tenant, request.vm());
  if ((!vm || vm->disks().empty()) && w.level() >= backup_coverage_level)
    if (auto disk = unattached_disk(w.vms_and_nodes, tenant, request.vm())) vm = std::move(disk);
  if (!vm) return no_such_vm(w.tables, answer, tenant, request.vm());
  if (!check_allowed(operation::run_backup, *vm, w.level(), answer)) return;
  const bool is_disk = stands_for_disk(vm->id());
  const auto label = noun_of_vm(vm->id()) + " " + quote(request.vm());
  std::vector<const P*> found;
  policy_rows(w).items().for_each([&](const policy_table::item& i) {
    const P& policy = *i.message;
    if (policy.action() == P::BACKUP && policy_selects(policy, *vm) &&
        (request.name().empty() || request.name() == policy.name()))
      found.push_back(&policy);
  });
  if (vm->disks().empty())
    return refuse(answer, errc::invalid_state, label + " has no disk to back up");
  if (is_disk && vm->disks(0).skips_backup())
    return refuse(answer, errc::invalid_state, label + " is left out of backups",
                  "`disk set " + request.vm() + " --backup on` includes it again");
  if (found.empty())
    return refuse(
        answer, errc::invalid_state,
        (request.name().empty() ? "no policy backs up "
                                : "policy " + quote(request.name()) + " does not back up ") +
            label,
        is_disk ? "`policy set NAME --unattached-disks on` includes it"
                : "see `policy list`; `backup create VM FILE` writes a backup into a file");
  if (has_no_disk_data(*vm, w.level()))
    return refuse(answer, errc::invalid_state,
                  label + (is_disk ? " has not been used yet" : " has not used its disk yet"));
  for (const auto* policy : found)
    if (lacks_secrets(target_rows(w), *policy)) return refuse_without_secrets(answer, *policy);
  for (const auto* policy : found) {
    auto row = coverage_row_for(w, *policy, vm.get());
    row.set_asked(w.applied.value());
    row.set_asked_by(name_of(w.tables.who));
    add_options(w, request, row);
    std::get<coverage_table>(w.tables.all).put(std::move(row));
  }
  if (is_disk)  // tells the client what to poll
    answer.mutable_disks();
  else
    answer.mutable_done();
}

void run_policy(const command_context& w, const pb::PolicyRun& request, pb::Answer& answer) {
  if (!request.vm().empty()) return run_for_vm(w, request, answer);
  const auto* old = policy_of_command(w, request.name(), answer);
  if (old == nullptr) return;
  if (lacks_secrets(target_rows(w), *old)) return refuse_without_secrets(answer, *old);
  if (w.level() >= standby_level && request.options().test() && !is_following(*old))
    return refuse(answer, errc::invalid_argument, "--test is only for --do follow",
                  "see `help backup test`");
  if (w.level() >= backup_coverage_level && request.has_options() && old->url().empty())
    return refuse(answer, errc::invalid_argument, "--full and --full-check are only for backups");
  P policy = *old;
  auto& sweep = begin_sweep(policy);
  sweep.set_asked(w.applied.value());
  sweep.set_asked_by(name_of(w.tables.who));
  add_options(w, request, sweep);
  answer_and_store(w, std::move(policy), answer);
}

void forget_target(const command_context& w, const std::string& url, pb::Answer& answer) {
  const auto* target = target_rows(w).find(url);
  std::string user;
  const auto find_user = [&](const auto& i) {
    if (target_of_policy(target_rows(w), *i.message) == target) user = i.message->name();
  };
  policy_rows(w).items().for_each(find_user);
  if (target == nullptr)
    return refuse(answer, errc::not_found, "the cluster has no secrets for that target",
                  "see `policy list`");
  if (!user.empty())
    return refuse(answer, errc::invalid_state, "policy " + quote(user) + " uses that target",
                  "`policy delete " + user + "` first");
  target_rows(w).erase(url);
  answer.mutable_done();
}

}  // namespace

std::string_view tenant_of(const pb::Policy& policy) noexcept {
  return policy.tenant() == everywhere ? std::string_view{} : std::string_view{policy.tenant()};
}

tl::expected<std::string, error> merge_with_stored_secrets(const machine::tables& t,
                                                           const std::string& policy_name,
                                                           const pb::BackupTarget& given) {
  const auto& targets = std::get<target_table>(t.all);
  const auto* policy = std::get<policy_table>(t.all).find(policy_name);
  const auto* stored = policy != nullptr && policy->url() == given.url()
                           ? target_of_policy(targets, *policy)
                           : targets.find(given.url());
  return merge_secrets(stored != nullptr ? stored->secrets() : "", given.secrets())
      .and_then([&](const std::string& merged) {
        return parse_target(given.url(), merged).map([&](const backup_target&) { return merged; });
      });
}

const pb::BackupTarget* target_of_policy(const target_table& all, const pb::Policy& policy) {
  const auto* own = is_following(policy) ? all.find(own_secrets_key(policy)) : nullptr;
  return own != nullptr ? own : all.find(policy.url());
}

tl::expected<const pb::Policy*, error> find_policy(const machine::tables& t, std::string_view name,
                                                   std::string_view tenant,
                                                   const permissions& caller) {
  const bool has_tenant = !tenant.empty() && t.level() >= tenant_names_level;
  const auto found = namesakes_in(std::get<policy_table>(t.all), name, [&](const P& policy) {
    return caller.sees(policy.tenant()) && (!has_tenant || policy.tenant() == tenant);
  });
  if (found.empty())
    return tl::unexpected(make_error(errc::not_found, "there is no policy " + quote(name),
                                     "see `policy list`", {.names = {std::string{name}}}));
  return one_of_namesakes(found, "policy " + quote(name),
                          [](const P& policy) { return std::string_view{policy.tenant()}; });
}

void add_detached_disks_to_policies(const command_context& w) {
  policy_rows(w).frozen().items.for_each([&](const policy_table::item& i) {
    if (!backs_up_all_vms(*i.message) || i.message->unattached_disks()) return;
    P policy = *i.message;
    adapt_to_selection(policy);
    begin_sweep(policy);
    policy_rows(w).put(std::move(policy));
  });
}

const rule_set& policy_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kPolicyCreateFieldNumber, policies_level, proposer::client,
                    size_check::asked, replica_effect::none, data_flow::within_tenant,
                    authorize_policy_create, run<&c::policy_create, create_policy>},
                   {c::kPolicySetFieldNumber, policies_level, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::within_tenant, authorize_policy_set,
                    run<&c::policy_set, set_policy>},
                   {c::kPolicyDeleteFieldNumber, policies_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_policy_delete, run<&c::policy_delete, delete_policy>},
                   {c::kPolicyRunFieldNumber, policies_level, proposer::client,
                    size_check::not_needed, replica_effect::run, data_flow::within_tenant,
                    authorize_policy_run, run<&c::policy_run, run_policy>}},
      .queries = {{.field = q::kPolicyListFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::policy_list, list_policies>},
                  {.field = q::kPolicyShowFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::policy_show, show_policy>}}};
  return all;
}

const rule_set& target_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kPolicyForgetFieldNumber, policies_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::policy_forget, forget_target>}}};
  return all;
}

const rule_set& coverage_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kPolicyDueFieldNumber, policies_level, proposer::node,
                    size_check::not_needed, replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::policy_due, apply_policy_due>},
                   {c::kPolicySweepFieldNumber, policies_level, proposer::node,
                    size_check::not_needed, replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::policy_sweep, continue_sweep>}}};
  return all;
}

const rule_set& run_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {
          {c::kRunBeginFieldNumber, policies_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only, run<&c::run_begin, begin_run>},
          {c::kRunEndFieldNumber, policies_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only, run<&c::run_end, end_run>}}};
  return all;
}

}  // namespace blixard::state
