// The flags and limits of `backup restore`, for one VM and for a site.
#include <gmock/gmock.h>

#include "messages/domain/principal.hpp"
#include "runtime/base/text/units.hpp"
#include "tests/unit/combined/model/backed_up_cluster.hpp"

namespace blixard::model {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

/// The VM db has its own disk and `logs` in the default pool, and `data` in the pool `word`.
struct restored_cluster : backed_up_cluster {
  void SetUp() override {
    do_all({"vm create db --disk 1G --stopped", "disk create data --size 2G --pool word",
            "disk create logs --size 3G", "disk attach data db", "disk attach logs db",
            "vm start db"});
    save_state();
    back_up();
    backed_up = contents();
  }
  void do_all(const std::vector<std::string>& lines) {
    for (const auto& line : lines) {
      EXPECT_EQ(type(line).message(), "") << line;
      come_to_rest();
    }
  }
  std::string pools_of(const std::string& name) {
    std::string out;
    for (const auto vm = f.vm(name); const auto& one : vm.disks())
      out += shown_pool(one.pool()) + " ";
    return out;
  }

  std::map<std::string, std::string> backed_up;
};

TEST_F(restored_cluster, pools_of_a_released_backup_are_inferred_from_the_sizes) {
  writes_old_manifests = true;
  back_up();
  run("backup restore --vm db --as copy");
  EXPECT_EQ(pools_of("copy"), "default word default ");
}

TEST_F(restored_cluster, a_given_pool_takes_all_disks_and_must_exist) {
  EXPECT_THAT(run("backup restore --vm db --as copy --pool tape"), HasSubstr("'tape'"));
  EXPECT_EQ(restores, 0);
  run("backup restore --vm db --as copy --pool word");
  EXPECT_EQ(pools_of("copy"), "word word word ");
}

TEST_F(restored_cluster, one_disk_returns_detached_with_all_its_replicas) {
  EXPECT_THAT(run("backup restore --vm db --disk dta"), HasSubstr("its disks are: db, data, logs"));
  EXPECT_THAT(run("backup restore --vm db --disk data"), HasSubstr("--as NAME"));
  run("backup restore --vm db --disk data --as old");
  EXPECT_EQ(contents()["old"], backed_up["data"]);
  EXPECT_EQ(disk("old").pool(), "word");
  EXPECT_EQ(in_sync_nodes(disk("old")).size(), 2U);
}

TEST_F(restored_cluster,
       the_node_that_listed_the_backup_gets_no_replica_if_the_vm_cannot_run_there) {
  do_all({"vm create web --disk 1G --anti-affinity pair --node 1"});
  back_up();
  run("backup restore --vm web --as copy");
  EXPECT_THAT(in_sync_nodes(disk("copy")), ::testing::ElementsAre(2, 3));
}

TEST_F(restored_cluster, only_pools_that_keep_their_reserve_get_the_files) {
  const auto set_usable = [this](std::uint64_t node, std::uint64_t bytes) {
    pb::NodePools what;
    (*what.add_pools() = *pool_on(f.node(node), "word")).set_usable_bytes(bytes);
    report(node, std::move(what));
  };
  file_bytes = GiB;
  back_up();
  for (const std::uint64_t full : {1, 2, 3}) {
    for (const std::uint64_t node : {1, 2, 3}) set_usable(node, node == full ? GiB - 1 : GiB);
    const auto name = "copy" + std::to_string(full);
    run("backup restore --vm db --as " + name);
    EXPECT_THAT(in_sync_nodes(disk(name)),
                ::testing::AllOf(::testing::SizeIs(2), Not(::testing::Contains(full))));
  }
  for (const std::uint64_t node : {1, 2, 3}) set_usable(node, GiB - 1);
  EXPECT_THAT(run("backup restore --vm db --as last"), HasSubstr("1G in pool 'word' free"));
  EXPECT_EQ(restores, 3);
}

TEST_F(restored_cluster, a_rebalance_moves_vms_that_have_never_run) {
  do_all({"vm create big --disk 10G", "vm create single --disk 10G --replicas 1"});
  back_up();
  do_all({"vm delete big --now", "vm delete single --now", "node cordon 3"});
  for (const std::string vm : {"big", "single"})
    for (const auto* suffix : {"1", "2", "3"})
      run("backup restore --stopped --vm " + vm + " --as " + vm + suffix);
  do_all({"node uncordon 3"});
  const auto plan = f.ask(state::testing::from_text<pb::Query>("rebalance_plan: 20")).rebalance();
  EXPECT_GE(plan.nodes(2).disk_after(), plan.nodes(2).disk_before() + 10) << plan.DebugString();
  for (const auto& move : plan.moves()) {
    if (!move.is_replica()) continue;
    pb::Command c;
    c.mutable_replica_move()->set_name(move.name());
    c.mutable_replica_move()->set_from(move.from());
    c.mutable_replica_move()->set_to(move.to());
    EXPECT_EQ(f.run(c).message(), "") << move.name();
    come_to_rest();
    EXPECT_THAT(
        in_sync_nodes(disk(move.name())),
        ::testing::AllOf(::testing::Contains(move.to()), Not(::testing::Contains(move.from()))));
  }
}

TEST_F(restored_cluster, a_quota_for_a_pool_counts_the_attached_disks) {
  do_all({"quota set default --pool word=3G"});
  EXPECT_THAT(run("backup restore --vm db --as copy"), HasSubstr("quota"));
  EXPECT_EQ(restores, 0);
}

TEST_F(restored_cluster, a_site_goes_back_to_an_earlier_time) {
  const auto before = format_utc(f.clock_ms + 1000);
  do_all({"vm create intruder --disk 1G"});
  back_up();
  lose_site();
  for (const std::string bad : {"yesterday", "2026-13-01", "2026-12-2", "'2026-12-24 25:00'"})
    EXPECT_THAT(run(restore_site + (" --before " + bad)), HasSubstr("is not a time in UTC"));
  EXPECT_THAT(run(restore_site + (" --before '" + before + "'")), HasSubstr("skipped intruder"));
  EXPECT_EQ(contents(), backed_up);
}

TEST_F(restored_cluster, protection_yields_only_to_an_admin_who_says_that_the_others_are_off) {
  do_all({"vm set db --protection on", "access grant ann admin --tenant default"});
  save_state();
  lose_site();
  EXPECT_THAT(run("backup restore --all --replace --accept-loss"), HasSubstr("is protected"));
  EXPECT_THAT(run("backup restore --all --others-are-off"), HasSubstr("--replace --accept-loss"));
  user = "ann";
  EXPECT_THAT(run(restore_site), HasSubstr("is protected"));
  EXPECT_THAT(contents(), IsEmpty());
  user.clear();
  run(restore_site);
  EXPECT_EQ(contents(), backed_up);
  EXPECT_TRUE(f.vm("db").spec().is_protected());
}

TEST_F(restored_cluster, protection_holds_for_disks_that_this_cluster_has_lost) {
  do_all({"vm set db --protection on"});
  save_state();
  lose_site();
  run(restore_site);
  for (const auto node : in_sync_nodes(disk("db"))) f.node_down(node, f.node(node).incarnation());
  EXPECT_THAT(run(restore_site), HasSubstr("is protected"));
  EXPECT_EQ(restores, 1);
}

TEST_F(restored_cluster, another_site_on_the_target_neither_replaces_a_vm_nor_adds_one) {
  do_all({"vm create web --disk 1G"});
  save_state();
  do_all({"vm create theirs --disk 1G"});
  back_up_as_another_site();
  lose_site();
  EXPECT_THAT(run(restore_site), HasSubstr("of another cluster: theirs, web"));
  EXPECT_EQ(contents(), backed_up);
  EXPECT_TRUE(problems().all.contains("restore/disks/default/web"));
}

TEST_F(restored_cluster, vms_that_have_exchanged_or_passed_on_their_names_return_at_once) {
  do_all({"vm create web --disk 1G", "vm create mail --disk 1G"});
  save_state();
  do_all({"vm rename db spare", "vm rename web db", "vm rename spare web", "vm rename mail old",
          "vm create mail --disk 9G"});
  back_up();
  const auto expected = contents();
  lose_site();
  EXPECT_THAT(run(restore_site), Not(HasSubstr("former cluster")));
  EXPECT_EQ(contents(), expected);
}

TEST_F(restored_cluster, a_failback_returns_each_disk_to_its_old_pool) {
  do_all({"vm create app --disk 1G", "vm stop app", "disk create uploads --size 1G --pool word",
          "disk attach uploads app"});
  archive::manifest m{.has_layers = true};
  archive::record_vm(f.vm("app"), m);
  for (const std::string name : {"", "uploads", "added"})
    m.files.push_back({.disk = name, .disk_bytes = GiB});
  m.had.add_disks()->set_name("added");
  const auto pools_after = [&](const std::string& of_copies, const std::string& flag) {
    pb::NameMapping names;
    names.set_pool(of_copies);
    auto copy = m;
    archive::apply_mapping(names, copy);
    pb::Command c;
    *c.mutable_backup_return() = *archive::restore_command_of(
        copy, from_text<pb::BackupFetch>("tenant: 'default' vm: 'app' restore { replace: true "
                                         "redefines: true stopped: true pool: '" +
                                         flag + "' }"));
    c.mutable_backup_return()->set_adopts(true);
    c.mutable_backup_return()->set_tried_on(1);
    const auto answer = f.sm.scratch_copy().dry_run(principal::of_node(node_id{1}).signs(c));
    auto out = answer.message();
    for (const auto& disk : answer.vm().disks()) out += shown_pool(disk.pool()) + " ";
    return out;
  };
  EXPECT_EQ(pools_after("word", ""), "default word word ");
  EXPECT_EQ(pools_after("default", ""), "default word default ");
  EXPECT_EQ(pools_after("default", "word"), "word word word ");
}

TEST_F(restored_cluster, a_vm_of_a_site_waits_for_its_pool) {
  pool_bytes.erase("word");
  lose_site();
  EXPECT_THAT(run(restore_site), HasSubstr("help pool add"));
  EXPECT_TRUE(problems().all.contains("restore/disks/default/db"));
  add_pool();
  EXPECT_THAT(run(restore_site), Not(HasSubstr("former cluster")));
  EXPECT_FALSE(problems().all.contains("restore/disks/default/db"));
  EXPECT_EQ(pools_of("db"), "default word default ");
}

TEST_F(restored_cluster, soft_members_of_a_group_leave_the_strict_ones_a_node) {
  const std::string member = " --anti-affinity group --replicas 1 --disk ";
  do_all({"vm create strict1" + member + "1G", "vm create strict2" + member + "1G"});
  for (const std::string name : {"a", "b", "c"})
    do_all({"vm create " + name + member + "20G --soft"});
  back_up();
  lose_site();
  run(restore_site);
  for (const auto* name : {"strict1", "strict2", "a", "b", "c"})
    EXPECT_EQ(f.vm(name).phase(), pb::PHASE_RUNNING) << name;
}

TEST_F(restored_cluster, a_strict_member_that_returns_last_joins_soft_ones_but_no_strict_one) {
  const std::string member = " --anti-affinity group --replicas 1 --disk 1G";
  for (const std::string name : {"s1", "s2", "s3"}) do_all({"vm create " + name + member});
  back_up();
  const auto node = f.vm("s3").node();
  do_all({"vm delete s3 --now", "vm create soft --soft" + member});
  ASSERT_EQ(f.vm("soft").node(), node);
  run("backup restore --vm s3");
  EXPECT_EQ(f.vm("s3").node(), node);
  EXPECT_FALSE(f.vm("s3").spec().placement().soft());
  EXPECT_THAT(run("backup restore --vm s3 --as s4"), HasSubstr("anti-affinity"));
}

TEST_F(restored_cluster, a_vm_without_an_address_on_a_lan_keeps_its_settings_and_gets_none) {
  do_all({"network create lan --bridge br0 --subnet 192.0.2.0/24",
          "vm create early --disk 1G --network lan --hostname early",
          "network set lan --range 192.0.2.100-192.0.2.150",
          "vm create plain --disk 1G --network lan",
          "vm create own --disk 1G --network lan --user me --network-config network-config",
          "vm create asked --disk 1G --network lan --ip dhcp"});
  back_up();
  for (const std::string name : {"early", "plain", "own", "asked"}) {
    do_all({"vm delete " + name + " --now"});
    run("backup restore --vm " + name);
    const auto vm = f.vm(name);
    EXPECT_EQ(vm.nics(0).address(), "") << name;
    EXPECT_EQ(vm.spec().nics(0).address(), name == "plain" || name == "own" ? "" : "dhcp") << name;
  }
}

class restored_group : public restored_cluster {
 protected:
  /// Each node gets a soft member, and one of them shares it with the strict one. Returns the
  /// output.
  std::string expect_all_to_return(const std::string& soft_flags) {
    const std::string member = " --anti-affinity group --replicas 1 --disk ";
    do_all({"vm create strict" + member + "1G --memory 64M"});
    for (const std::string name : {"a", "b", "c"})
      do_all({"vm create " + name + member + "20G --memory 1G --soft" + soft_flags});
    back_up();
    lose_site();
    const auto plan = run(std::string{restore_site} + " --dry-run");
    EXPECT_THAT(plan, Not(HasSubstr("anti-affinity")));
    auto output = run(restore_site);
    for (const auto* name : {"strict", "a", "b", "c"})
      EXPECT_EQ(f.vm(name).phase(), pb::PHASE_RUNNING) << name << "\n" << output;
    return output;
  }
};

TEST_F(restored_group, soft_members_wait_for_a_strict_one_that_takes_longer) {
  slow_vm = "strict";
  do_all({"vm create other --disk 1G --priority 1"});
  const auto output = expect_all_to_return("");
  EXPECT_LT(output.find("other: restored"), output.find("strict: restored")) << "no other VM waits";
}

TEST_F(restored_group, soft_members_wait_for_a_strict_one_of_lower_priority) {
  expect_all_to_return(" --priority 900");
}

TEST_F(restored_group, a_strict_member_gets_its_node_although_another_vm_does_not_fit) {
  do_all({"vm create huge --disk 90G --replicas 1 --priority 1"});
  pool_bytes[""] = 80 * GiB;
  expect_all_to_return(" --priority 900");
  EXPECT_NE(f.vm("huge").phase(), pb::PHASE_RUNNING);
}

TEST_F(restored_cluster, a_vm_that_the_saved_state_lacks_is_a_problem_until_it_is_restored) {
  do_all({"vm create web --disk 1G", "vm create mail --disk 1G"});
  back_up();
  const auto expected = contents();
  lose_site();
  restores_left = 0;
  EXPECT_THAT(run(restore_site), HasSubstr("web has a backup, but has not been restored"));
  restores_left = -1;
  run("backup restore --vm web");
  EXPECT_FALSE(problems().all.contains("restore/backup/default/web"));
  EXPECT_TRUE(problems().all.contains("restore/backup/default/mail"));
  EXPECT_THAT(run(restore_site), Not(HasSubstr("has not been restored")));
  EXPECT_EQ(contents(), expected);
  for (const auto found = problems(); const auto& [key, one] : found.all)
    EXPECT_NE(one.kind(), "restore.unfinished") << key;
}

TEST_F(restored_cluster, a_restored_vm_needs_a_backup_policy_at_once_unless_it_is_a_copy) {
  run("backup restore --vm db --as copy");
  EXPECT_FALSE(problems().all.contains("unprotected/default"));
  do_all({"vm delete db --now"});
  run("backup restore --vm db");
  EXPECT_EQ(problems().all["unprotected/default"].text(), "no policy backs up db");
}

TEST_F(restored_cluster, a_single_vm_is_not_exposed_without_its_deny_rules) {
  const std::string deny = " --deny --to role=web --from-address 198.51.100.0/24";
  do_all({"vm create web --disk 1G --label role=web --publish 8080:80", "rule create out" + deny,
          "rule create in --to role=web --port 80"});
  back_up();
  do_all({"vm delete web --now", "rule delete out", "rule delete in",
          "rule create out --tenant shop" + deny});
  for (const char* line : {"backup restore --vm web --dry-run", "backup restore --vm web"})
    EXPECT_THAT(run(line), HasSubstr("this cluster lacks its deny rules: out"));
  EXPECT_THAT(run("vm show web"), HasSubstr("lacks its deny rules"));
  EXPECT_EQ(f.vm("web").desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(f.vm("web").spec().publish_size(), 1);

  do_all({"vm delete web --now"});
  const auto copied = run("backup restore --vm web --as copy");
  EXPECT_THAT(copied, HasSubstr("does not get the original's ports"));
  EXPECT_THAT(copied, Not(HasSubstr("in use elsewhere")));
  EXPECT_EQ(f.vm("copy").desired(), pb::DESIRED_RUNNING);
  EXPECT_THAT(f.vm("copy").spec().publish(), IsEmpty());

  do_all({"rule create renamed" + deny});
  EXPECT_THAT(run("backup restore --vm web"), Not(HasSubstr("not started")));
  EXPECT_EQ(f.vm("web").desired(), pb::DESIRED_RUNNING);
}

TEST_F(restored_cluster, a_replacement_needs_the_deny_rules_only_if_it_is_from_another_cluster) {
  do_all({"vm create web --disk 1G --label role=web",
          "rule create out --deny --to role=web --from-address 198.51.100.0/24"});
  back_up();
  do_all({"rule delete out", "vm stop web"});
  run("backup restore --vm web --replace");
  EXPECT_EQ(f.vm("web").desired(), pb::DESIRED_RUNNING);
  lose_site();
  for (const std::string more : {"", " --replace"}) {
    EXPECT_THAT(run("backup restore --vm web --others-are-off" + more),
                HasSubstr("deny rules: out"));
    EXPECT_EQ(f.vm("web").desired(), pb::DESIRED_STOPPED);
  }
  do_all({"vm start web", "vm stop web"});
  EXPECT_THAT(run("vm show web"), HasSubstr("stopped on request"));
}

TEST_F(restored_cluster, a_single_vm_of_another_cluster_starts_only_if_that_is_off) {
  do_all({"vm create web --disk 1G", "vm create mail --disk 1G"});
  back_up();
  lose_site();
  EXPECT_THAT(run("backup restore --vm web"), HasSubstr("it may still run in cluster"));
  EXPECT_EQ(f.vm("web").desired(), pb::DESIRED_STOPPED);
  EXPECT_THAT(run("vm show web"), HasSubstr("it may still run in cluster"));
  for (const char* line : {"--vm mail --others-are-off", "--vm web --as copy"})
    EXPECT_THAT(run(std::string{"backup restore "} + line), Not(HasSubstr("not started")));
  for (const char* name : {"mail", "copy"}) EXPECT_EQ(f.vm(name).desired(), pb::DESIRED_RUNNING);
}

TEST_F(restored_cluster, a_missing_vm_that_is_created_anew_is_no_problem) {
  f.run(from_text<pb::Command>("restore_expect { backups: 'default/web' }"));
  EXPECT_TRUE(problems().all.contains("restore/backup/default/web"));
  do_all({"vm create web"});
  EXPECT_FALSE(problems().all.contains("restore/backup/default/web"));
}

TEST_F(restored_cluster, at_most_2000_missing_vms_are_recorded) {
  pb::Command c;
  for (const char* ignored : {"default/db", "default/data", "web", "default/a b"})
    c.mutable_restore_expect()->add_backups(ignored);
  for (int n = 0; n <= 2000; ++n)
    c.mutable_restore_expect()->add_backups("a/v" + std::to_string(n));
  f.run(c);
  const auto saved = f.ask(from_text<pb::Query>("saved_state {}")).saved_state();
  EXPECT_EQ(saved.omitted_size(), 2000);
  EXPECT_THAT(saved.omitted(), ::testing::Each(::testing::StartsWith("backup/a/v")));
}

TEST_F(restored_cluster, a_vm_returns_to_its_stack_but_a_copy_or_a_strangers_restore_does_not) {
  const std::string file =
      "stack: shop\nvms: {web: {disk: 1G}}\ndisks: {files: {size: 1G, vm: web}}";
  EXPECT_THAT(stack("apply", file), Not(HasSubstr("error")));
  come_to_rest();
  back_up();
  do_all({"vm delete web --now", "disk delete files", "access grant ann admin --tenant default"});
  EXPECT_THAT(run("backup restore --vm web --as copy"), HasSubstr("not part of stack shop"));
  EXPECT_EQ(f.vm("copy").meta().stack(), "");
  do_all({"vm delete copy --now"});
  user = "ann";
  EXPECT_THAT(run("backup restore --vm web"), HasSubstr("not part of stack shop"));
  user.clear();
  do_all({"vm delete web --now", "disk delete files"});
  EXPECT_THAT(run("backup restore --vm web"), Not(HasSubstr("stack")));
  EXPECT_EQ(f.vm("web").meta().stack(), "shop");
  EXPECT_EQ(disk("files").meta().stack(), "shop");
}

TEST_F(restored_cluster, a_lost_image_is_a_problem_and_gives_no_vm_until_it_is_added_again) {
  lose_site();
  EXPECT_THAT(run(restore_site), HasSubstr("image base is on no node"));
  EXPECT_THAT(type("vm create web --image base").message(), HasSubstr("is lost"));
  add_image("base", 'a', "", nodes[0]);
  EXPECT_FALSE(problems().all.contains("image/base/lost"));
  do_all({"vm create web --image base"});
}

TEST_F(restored_cluster, a_vm_that_was_deleted_before_the_state_was_saved_stays_deleted) {
  do_all({"vm delete db --now", "disk delete logs"});
  save_state();
  lose_site();
  EXPECT_THAT(run(restore_site), HasSubstr("had been deleted when the state was saved: db"));
  EXPECT_EQ(contents(), (decltype(backed_up){{"data", backed_up["data"]}}));
}

}  // namespace
}  // namespace blixard::model
