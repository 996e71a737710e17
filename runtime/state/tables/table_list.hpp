// The list of all replicated tables, in snapshot order. To add one, see README.md, "Adding a
// resource".
#pragma once

#include <string>
#include <tuple>

#include "messages/domain/networks.hpp"
#include "messages/domain/object_keys.hpp"
#include "runtime/state/tables/coverage_table.hpp"
#include "runtime/state/tables/event_table.hpp"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/keys.hpp"
#include "runtime/state/tables/named_table.hpp"
#include "runtime/state/tables/sessions.hpp"

namespace blixard::state {

const rule_set& quota_rules();
const rule_set& settings_rules();
const rule_set& image_rules();
const rule_set& network_rules();
const rule_set& firewall_rules();
const rule_set& service_rules();
const rule_set& access_rules();
const rule_set& token_rules();
const rule_set& host_rules();
const rule_set& trash_rules();
const rule_set& task_rules();
const rule_set& policy_rules();
const rule_set& target_rules();
const rule_set& run_rules();
const rule_set& copy_rules();
const rule_set& maintenance_rules();
const rule_set& notifier_rules();
const rule_set& notification_rules();
const rule_set& alert_rules();
const rule_set& silence_rules();
const rule_set& sso_rules();
const rule_set& workflow_rules();
const rule_set& no_rules();

using quota_table = named_table<pb::Quota, &pb::Quota::tenant, quota_rules>;
using settings_table = named_table<pb::ClusterSettings, &pb::ClusterSettings::name, settings_rules>;
using image_table = named_table<pb::Image, key_of_image, image_rules>;
using network_table = named_table<pb::Network, &pb::Network::name, network_rules>;
using rule_table = named_table<pb::Rule, key_of_rule, firewall_rules>;
using service_table = named_table<pb::Service, &pb::Service::key, service_rules>;
using access_table = named_table<pb::Access, &pb::Access::name, access_rules>;
using token_table = named_table<pb::Token, &pb::Token::id, token_rules>;
using authority_table = named_table<pb::Authority, &pb::Authority::name, host_rules>;
using task_table = named_table<pb::Task, &pb::Task::key, task_rules>;
using policy_table = named_table<pb::Policy, key_of_policy, policy_rules>;
using target_table = named_table<pb::BackupTarget, &pb::BackupTarget::url, target_rules>;
using run_table = named_table<pb::Run, &pb::Run::key, run_rules>;
using copy_table = named_table<pb::StandbyCopy, &pb::StandbyCopy::key, copy_rules>;
using trash_table = named_table<pb::DeletedVm, &pb::DeletedVm::key, trash_rules>;
using maintenance_table = named_table<pb::Maintenance, &pb::Maintenance::name, maintenance_rules>;
using notifier_table = named_table<pb::Notifier, &pb::Notifier::name, notifier_rules>;
using notification_table =
    named_table<pb::Notification, &pb::Notification::key, notification_rules>;
using alert_table = named_table<pb::Alert, &pb::Alert::key, alert_rules>;
using silence_table = named_table<pb::Silence, &pb::Silence::name, silence_rules>;
using sso_table = named_table<pb::Sso, &pb::Sso::name, sso_rules>;
[[nodiscard]] inline const std::string& key_of_workflow(const pb::Workflow& w) noexcept {
  return w.task().key();
}
using workflow_table = named_table<pb::Workflow, key_of_workflow, workflow_rules>;
using workflow_secrets_table =
    named_table<pb::WorkflowSecrets, &pb::WorkflowSecrets::key, no_rules>;
using step_table = named_table<pb::TaskStep, &pb::TaskStep::key, no_rules>;
using finished_table = named_table<pb::FinishedTask, &pb::FinishedTask::key, no_rules>;

using all_tables = std::tuple<  //
    key_table,                  //
    fleet,                      //
    session_table,              //
    event_table,                //
    quota_table,                //
    settings_table,             //
    image_table,                //
    network_table,              //
    rule_table,                 //
    access_table,               //
    token_table,                //
    task_table,                 //
    trash_table,                //
    policy_table,               //
    target_table,               //
    coverage_table,             //
    run_table,                  //
    service_table,              //
    maintenance_table,          //
    notifier_table,             //
    notification_table,         //
    alert_table,                //
    silence_table,              //
    sso_table,                  //
    copy_table,                 //
    workflow_table,             //
    workflow_secrets_table,     //
    step_table,                 //
    finished_table,             //
    authority_table>;

/// The tables that backups omit: those with secrets, and what makes no sense without them.
using secret_tables = std::tuple<authority_table, target_table, notifier_table, notification_table,
                                 alert_table, sso_table, workflow_secrets_table>;

/// The tables, besides VMs and nodes, that nodes apply to their hosts. A node gets a new copy
/// whenever one of them changes (host_view.hpp).
using host_tables = std::tuple<network_table, rule_table, service_table>;

/// Maps a tuple of tables to the tuple of their `copy` types.
template <class>
struct copies_of;
template <class... Tables>
struct copies_of<std::tuple<Tables...>> {
  using type = std::tuple<typename Tables::copy...>;
};

}  // namespace blixard::state
