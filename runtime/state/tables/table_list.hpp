// The list of all replicated tables, in the order of a snapshot. README.md, "A new noun", says what
// else there is to do.
#pragma once

#include <tuple>

#include "runtime/state/tables/coverage_table.hpp"
#include "runtime/state/tables/event_table.hpp"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/keys.hpp"
#include "runtime/state/tables/named_table.hpp"
#include "runtime/state/tables/sessions.hpp"

namespace blixard::state {

const noun& quota_noun();
const noun& settings_noun();
const noun& image_noun();
const noun& network_noun();
const noun& rule_noun();
const noun& access_noun();
const noun& token_noun();
const noun& host_noun();
const noun& trash_noun();
const noun& task_noun();
const noun& policy_noun();
const noun& target_noun();
const noun& run_noun();

using quota_table = named_table<pb::Quota, &pb::Quota::tenant, quota_noun>;
using settings_table = named_table<pb::ClusterSettings, &pb::ClusterSettings::name, settings_noun>;
using image_table = named_table<pb::Image, &pb::Image::name, image_noun>;
using network_table = named_table<pb::Network, &pb::Network::name, network_noun>;
using rule_table = named_table<pb::Rule, &pb::Rule::name, rule_noun>;
using access_table = named_table<pb::Access, &pb::Access::name, access_noun>;
using token_table = named_table<pb::Token, &pb::Token::id, token_noun>;
using authority_table = named_table<pb::Authority, &pb::Authority::name, host_noun>;
using task_table = named_table<pb::Task, &pb::Task::key, task_noun>;
using policy_table = named_table<pb::Policy, &pb::Policy::name, policy_noun>;
using target_table = named_table<pb::BackupTarget, &pb::BackupTarget::url, target_noun>;
using run_table = named_table<pb::Run, &pb::Run::key, run_noun>;
using trash_table = named_table<pb::DeletedVm, &pb::DeletedVm::key, trash_noun>;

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
    cover_table,                //
    run_table,                  //
    authority_table>;

/// What hosts carry out beside VMs and nodes: each has a copy of these tables, a new one whenever
/// one of them has changed (host_view.hpp).
using host_tables = std::tuple<network_table, rule_table>;

/// The same of each table of a list.
template <class>
struct copies_of;
template <class... Tables>
struct copies_of<std::tuple<Tables...>> {
  using type = std::tuple<typename Tables::copy...>;
};

}  // namespace blixard::state
