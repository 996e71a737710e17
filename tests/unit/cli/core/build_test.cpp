// Tests the translation of command lines into requests.
#include "runtime/cli/core/build.hpp"

#include "messages/schema/cluster.pb.h"

namespace blixard::cli {
namespace {

constexpr std::uint64_t MiB = 1 << 20;

tl::expected<request, error> build_line(const std::string& line) {
  return split_words(line)
      .and_then([](const std::vector<std::string>& words) { return parse_command(words); })
      .and_then([](const invocation& i) {
        return i.spec->build(i, {1234, "me", 7, 500});
      });
}

pb::Command command_of(const std::string& line, frame_kind kind = frame_kind::command) {
  const auto r = build_line(line);
  EXPECT_TRUE(r) << line << ": " << r.error().message;
  pb::Command out;
  if (!r) return out;
  EXPECT_EQ(r->kind, kind) << line;
  EXPECT_TRUE(out.ParseFromArray(r->body.data(), static_cast<int>(r->body.size())));
  return out;
}

pb::Query query_of_line(const std::string& line, frame_kind kind) {
  const auto r = build_line(line);
  EXPECT_TRUE(r) << line << ": " << r.error().message;
  pb::Query out;
  if (!r) return out;
  EXPECT_EQ(r->kind, kind) << line;
  EXPECT_TRUE(out.ParseFromArray(r->body.data(), static_cast<int>(r->body.size())));
  return out;
}

pb::AdminRequest admin_of(const std::string& line) {
  const auto r = build_line(line);
  EXPECT_TRUE(r) << line;
  pb::AdminRequest out;
  EXPECT_EQ(r->kind, frame_kind::admin);
  EXPECT_TRUE(out.ParseFromArray(r->body.data(), static_cast<int>(r->body.size())));
  return out;
}

TEST(build, commands_carry_operation_id_and_the_proposers_time) {
  const auto c = command_of("kv put k v");
  EXPECT_EQ(c.client(), "me");
  EXPECT_EQ(c.seq(), 7u);
  EXPECT_EQ(c.time_ms(), 1234);
}

TEST(build, kv_commands) {
  EXPECT_EQ(command_of("kv put k v").kv_put().value(), "v");
  EXPECT_FALSE(command_of("kv put k v").kv_put().if_version_set());
  const auto put = command_of("kv put k v --if-version 0").kv_put();
  EXPECT_TRUE(put.if_version_set());
  EXPECT_EQ(put.if_version(), 0u);
  const auto cas = command_of("kv cas k old new").kv_cas();
  EXPECT_EQ(cas.expected(), "old");
  EXPECT_EQ(cas.value(), "new");
  EXPECT_EQ(command_of("kv delete k").kv_delete().key(), "k");
  EXPECT_EQ(query_of_line("kv list a/ --limit 5", frame_kind::query).kv_list().limit(), 5u);
  EXPECT_EQ(query_of_line("kv list", frame_kind::query).kv_list().prefix(), "");
}

TEST(build, reads_are_linearizable_unless_stale_is_given) {
  for (const std::string line : {"kv get k", "kv list", "vm list", "vm show web", "vm explain web",
                                 "vm logs web", "node list", "node show 1", "cluster status"}) {
    EXPECT_FALSE(query_of_line(line, frame_kind::query).stale()) << line;
    EXPECT_TRUE(query_of_line(line + " --stale", frame_kind::local).stale()) << line;
  }
}

TEST(build, node_local_queries_are_sent_as_local_requests) {
  EXPECT_EQ(query_of_line("cluster digest --at 42", frame_kind::local).digest().index(), 42u);
  EXPECT_EQ(query_of_line("metrics raft", frame_kind::local).metrics().filter(), "raft");
  EXPECT_TRUE(query_of_line("cache stats", frame_kind::local).has_cache_stats());
}

TEST(build, vm_create_fills_the_whole_spec) {
  const auto spec =
      command_of(
          "vm create web --vcpus 2 --memory 512M --disk 1G --kernel /k --initrd /i --append 'a b' "
          "--disk-image /d --node 2 --strategy manual --require zone=a --require !gpu --require "
          "disk!=hdd --anti-affinity g --max-per-node 2 --soft --label tier=front --priority 900 "
          "--no-preempt --restarts 5 --backoff 2 --port 8080:80 --stopped --tenant acme",
          frame_kind::planned)
          .vm_create()
          .spec();
  EXPECT_EQ(spec.name(), "web");
  EXPECT_EQ(spec.tenant(), "acme");
  EXPECT_EQ(spec.desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(spec.vcpus(), 2u);
  EXPECT_EQ(spec.memory_bytes(), 512 * MiB);
  EXPECT_EQ(spec.disk_bytes(), 1024 * MiB);
  EXPECT_EQ(spec.backend(), pb::BACKEND_QEMU);
  EXPECT_EQ(spec.qemu().append(), "a b");
  EXPECT_EQ(spec.qemu().disk_image(), "/d");
  const auto& p = spec.placement();
  EXPECT_EQ(p.strategy(), pb::STRATEGY_MANUAL);
  EXPECT_EQ(p.node(), 2u);
  ASSERT_EQ(p.constraints_size(), 3);
  EXPECT_EQ(p.constraints(0).value(), "a");
  EXPECT_TRUE(p.constraints(1).exists() && p.constraints(1).negate());
  EXPECT_EQ(p.constraints(1).key(), "gpu");
  EXPECT_TRUE(p.constraints(2).negate());
  EXPECT_EQ(p.constraints(2).key(), "disk");
  EXPECT_EQ(p.max_per_node(), 2u);
  EXPECT_TRUE(p.soft());
  EXPECT_EQ(spec.labels(0).key(), "tier");
  EXPECT_EQ(spec.priority(), 900u);
  EXPECT_TRUE(spec.not_preemptible());
  EXPECT_EQ(spec.restart().max_restarts(), 5u);
  EXPECT_EQ(spec.ports(0).guest(), 80u);
}

TEST(build, a_plain_vm_leaves_the_defaults_to_the_state_machine) {
  const auto spec = command_of("vm create web", frame_kind::planned).vm_create().spec();
  EXPECT_EQ(spec.tenant(), "default");
  EXPECT_EQ(spec.desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(spec.vcpus(), 0u);
  EXPECT_EQ(spec.memory_bytes(), 0u);
  EXPECT_EQ(spec.backend(), pb::BACKEND_AUTO);
  EXPECT_FALSE(spec.has_qemu());
  EXPECT_FALSE(spec.has_process());
  EXPECT_FALSE(spec.has_priority());
  EXPECT_FALSE(spec.restart().has_max_restarts());
}

TEST(build, restart_policy_stop_timeout_and_backing_images) {
  const auto spec = command_of(
                        "vm create web --restart always --stop-timeout 5m --disk-image /a.qcow2 "
                        "--backing-image /b.raw --backing-image /c.raw",
                        frame_kind::planned)
                        .vm_create()
                        .spec();
  EXPECT_EQ(spec.restart().when(), pb::RESTART_ALWAYS);
  EXPECT_EQ(spec.stop_timeout_seconds(), 300u);
  EXPECT_EQ(spec.qemu().backing_images_size(), 2);
  EXPECT_EQ(spec.qemu().backing_images(1), "/c.raw");
}

TEST(build, lists_accept_filters_and_pagination) {
  const auto vms =
      query_of_line(
          "vm list --label tier=web --label !old --node 2 --phase running --phase failed --limit 7 "
          "--after default/web",
          frame_kind::query)
          .vm_list();
  EXPECT_EQ(vms.labels(0).value(), "web");
  EXPECT_TRUE(vms.labels(1).negate());
  EXPECT_EQ(vms.node(), 2u);
  EXPECT_EQ(vms.phases(1), pb::PHASE_FAILED);
  EXPECT_EQ(vms.limit(), 7u);
  EXPECT_EQ(vms.after(), "default/web");
  const auto nodes =
      query_of_line("node list --label zone=a --limit 7 --after 3", frame_kind::query).node_list();
  EXPECT_EQ(nodes.after(), 3u);
  EXPECT_EQ(nodes.limit(), 7u);
  EXPECT_EQ(nodes.labels(0).key(), "zone");
  EXPECT_EQ(query_of_line("kv list a/ --after a/7", frame_kind::query).kv_list().after(), "a/7");
}

TEST(build, a_disk_is_deleted_by_its_displayed_id) {
  const std::string id = "0b9f2c1e-5d4a-4c1b-9e77-3a6f0d2b8c15";
  const auto remove = command_of("disk delete " + id + " --node 2").disk_remove();
  EXPECT_EQ(remove.id().size(), 16u);
  EXPECT_EQ(remove.id()[0], '\x0b');
  EXPECT_EQ(remove.node(), 2u);
}

TEST(build, disk_commands_take_disk_names) {
  const auto made = command_of("disk create data --size 50G --tenant acme").disk_create();
  EXPECT_EQ(made.name(), "data");
  EXPECT_EQ(made.tenant(), "acme");
  EXPECT_EQ(made.bytes(), std::uint64_t{50} << 30U);
  EXPECT_EQ(command_of("disk attach data db").disk_attach().vm(), "db");
  EXPECT_EQ(command_of("disk detach data").disk_detach().name(), "data");
  EXPECT_EQ(command_of("disk set data --size 1T").disk_set().bytes(), std::uint64_t{1} << 40U);
  EXPECT_EQ(command_of("disk delete data").disk_delete().name(), "data");
  EXPECT_TRUE(command_of("vm delete db --keep-disk").vm_action().keep_disks());
  for (const auto* wrong :
       {"disk create data", "disk create da_ta --size 1G", "disk attach data d.b",
        "disk set data --size much", "disk delete data --node 2"})
    EXPECT_FALSE(build_line(wrong)) << wrong;
}

TEST(build, a_priority_and_restarts_of_zero_are_values_and_not_the_default) {
  const auto spec =
      command_of("vm create web --priority 0 --restarts 0", frame_kind::planned).vm_create().spec();
  EXPECT_TRUE(spec.has_priority());
  EXPECT_EQ(spec.priority(), 0u);
  EXPECT_TRUE(spec.restart().has_max_restarts());
  EXPECT_EQ(spec.restart().max_restarts(), 0u);
}

TEST(build, the_command_flag_is_split_into_the_argv_of_a_process_vm) {
  const auto spec =
      command_of("vm create p --command \"sh -c 'sleep 5'\" --env A=b=c", frame_kind::planned)
          .vm_create()
          .spec();
  EXPECT_EQ(spec.backend(), pb::BACKEND_PROCESS);
  ASSERT_EQ(spec.process().argv_size(), 3);
  EXPECT_EQ(spec.process().argv(2), "sleep 5");
  EXPECT_EQ(spec.process().env(0).value(), "b=c");
}

TEST(build, vm_actions) {
  const std::vector<std::pair<std::string, pb::VmActionKind>> cases{
      {"start", pb::VM_START}, {"stop", pb::VM_STOP},     {"restart", pb::VM_RESTART},
      {"pause", pb::VM_PAUSE}, {"resume", pb::VM_RESUME}, {"delete", pb::VM_DELETE}};
  for (const auto& [verb, kind] : cases) {
    const auto a = command_of("vm " + verb + " web").vm_action();
    EXPECT_EQ(a.action(), kind) << verb;
    EXPECT_EQ(a.name(), "web");
    EXPECT_EQ(a.tenant(), "default");
    EXPECT_FALSE(a.force());
  }
  EXPECT_TRUE(command_of("vm stop web --force").vm_action().force());
  EXPECT_TRUE(command_of("vm delete web --force").vm_action().force());
  EXPECT_TRUE(command_of("vm start web --accept-loss").vm_action().accept_loss());
}

TEST(build, reach_takes_a_vm_name_port_and_protocol) {
  const auto reach = [](const std::string& to) {
    return query_of_line("vm explain web --reach " + to, frame_kind::query).vm_reach();
  };
  EXPECT_EQ(reach("db:5432").name(), "web");
  EXPECT_EQ(reach("db:5432").to(), "db");
  EXPECT_EQ(reach("DB:5432").to(), "db");
  EXPECT_EQ(reach("db:5432").port(), 5432U);
  EXPECT_EQ(reach("shop/db:53/udp").to_tenant(), "shop");
  EXPECT_EQ(reach("shop/db:53/udp").protocol(), "udp");
  EXPECT_EQ(reach("db").protocol(), "icmp");
  EXPECT_FALSE(build_line("vm explain web --reach db:0"));
}

TEST(build, nodes_and_membership) {
  EXPECT_TRUE(command_of("node cordon 2").node_cordon().cordon());
  EXPECT_FALSE(command_of("node uncordon 2").node_cordon().cordon());
  EXPECT_EQ(admin_of("cluster join 4 127.0.0.1:7004").join().address(), "127.0.0.1:7004");
  EXPECT_EQ(admin_of("cluster remove 3 --no-drain").remove(), 3u);
  EXPECT_EQ(admin_of("cluster transfer 2").transfer(), 2u);
  EXPECT_TRUE(admin_of("cluster snapshot").has_snapshot());
}

struct refusal {
  std::string line;
  std::string message;
  errc code = errc::invalid_argument;
};

TEST(build, invalid_values_are_rejected_by_the_client) {
  const std::vector<refusal> cases{
      {"vm create web.1", "vm: \"web.1\" is not a valid name"},
      {"vm create -- -web", "is not a valid name"},
      {"vm create " + std::string(64, 'a'), "is not a valid name"},
      {"vm create web --tenant a_b", "--tenant: \"a_b\" is not a valid name"},
      {"vm create web --vcpus 0", "--vcpus must be at least 1"},
      {"vm create web --vcpus many", "--vcpus: \"many\" is not a whole number"},
      {"vm create web --memory 12X", "--memory: \"12X\" is not a size"},
      {"vm create web --memory 0", "--memory must be more than 0"},
      {"vm create web --memory 8192", "--memory: "},
      {"vm create web --command ''", "--command is empty"},
      {"vm create web --command \"'open\"", "--command: a ' is not closed"},
      {"vm create web --command x --kernel k", "but --kernel selects qemu"},
      {"vm create web --command x --backend qemu", "process backend"},
      {"vm create web --kernel k --backend process", "but --kernel selects qemu"},
      {"vm create web --initrd i", "--initrd needs --kernel"},
      {"vm create web --node x", "--node: \"x\" is not a valid node"},
      {"vm create web --strategy manual", "--strategy manual needs --node"},
      {"vm create web --label tier", "--label: \"tier\" is not KEY=VALUE"},
      {"vm create web --require =a", "--require: \"=a\" has no label key"},
      {"vm create web --soft", "--soft needs --anti-affinity"},
      {"vm create web --backoff 0", "--backoff must be at least 1"},
      {"vm create web --priority 1001", "--priority"},
      {"vm create web --label tier=a --label x=1 --label tier=b", "--label: tier is given twice"},
      {"vm create web --command x --env A=1 --env A=2", "--env: A is given twice"},
      {"vm create web --port 80:80 --port 80:81", "--port: host port 80 is given twice"},
      {"vm create web --command x --port 80:80", "--port requires the qemu backend"},
      {"vm create web --port 80", "--port: \"80\" is not HOST:GUEST"},
      {"vm create web --port 0:80", "is not HOST:GUEST"},
      {"vm create web --disk-image ~/a.raw", "--disk-image: \"~/a.raw\" is not an absolute path"},
      {"vm create web --backing-image /a", "--backing-image needs --disk-image"},
      {"vm create web --restart never --restarts 3", "cannot be combined with --restart never"},
      {"vm create web --stop-timeout 0", "--stop-timeout must be at least 1s"},
      {"vm create web --stop-timeout 25h", "--stop-timeout must be at most 1d"},
      {"vm create web --label " + std::string(99'999, 'x'), "x...\" is not KEY=VALUE"},
      {"disk delete 0B_9F", "\"0b_9f\" is not the name of a disk"},
      {"vm list --node x", "--node: \"x\" is not a valid node"},
      {"vm list --label =x", "has no label key"},
      {"vm stop web_", "is not a valid name"},
      {"vm logs web -n 0", "-n must be at least 1"},
      {"node show x", "\"x\" is not a valid node"},
      {"node cordon 0", "\"0\" is not a valid node"},
      {"cluster join 4 nowhere", "is not an address"},
      {"cluster join 4 127.0.0.1:0", "port 0"},
      {"cluster digest --at 0", "--at must be at least 1"},
      {"kv get ''", "the key is empty"},
      {"kv get " + std::string(1025, 'k'), "the key has 1025 bytes", errc::too_large},
      {"kv put k " + std::string(MiB + 1, 'v'), "the value has 1048577 bytes", errc::too_large},
      {"kv put k v --if-version x", "--if-version"},
      {"kv list --limit 0", "--limit must be at least 1"},
      {"metrics \xff", "no metric name contains \"\\xff\""},
  };
  for (const auto& c : cases) {
    const auto r = build_line(c.line);
    ASSERT_FALSE(r) << c.line.substr(0, 80);
    EXPECT_NE(r.error().message.find(c.message), std::string::npos) << r.error().message;
    EXPECT_EQ(r.error().code, c.code);
  }
}

TEST(build, names_are_converted_to_lower_case) {
  const auto spec = command_of(
                        "vm create Web --tenant ACME --image Debian12 --network Lab "
                        "--network bridge:Br0",
                        frame_kind::planned)
                        .vm_create()
                        .spec();
  EXPECT_EQ(spec.name(), "web");
  EXPECT_EQ(spec.tenant(), "acme");
  EXPECT_EQ(spec.image(), "debian12");
  EXPECT_EQ(spec.nics(0).network(), "lab");
  EXPECT_EQ(spec.nics(1).network(), "bridge:Br0")
      << "the name of a host network interface keeps its case";
  EXPECT_EQ(command_of("disk attach Data WEB").disk_attach().vm(), "web");
  EXPECT_EQ(command_of("kv put Key Value").kv_put().key(), "Key");
}

TEST(build, a_vlan_is_encoded_so_that_older_releases_reject_it) {
  const auto made = command_of("network create dmz --bridge br0 --vlan 20").network_create();
  EXPECT_EQ(made.bridge(), "br0/20");
  EXPECT_FALSE(build_line("network create dmz --subnet 10.88.0.0/24 --vlan 20"));
}

TEST(build, an_invalid_name_gets_a_valid_suggestion) {
  for (const auto& [typed, near] : std::vector<std::pair<std::string, std::string>>{
           {"web.1", "web-1"}, {"My_VM", "my-vm"}, {"a..b_", "a-b"}, {"'web 1'", "web-1"}}) {
    const auto r = build_line("vm create " + typed);
    ASSERT_FALSE(r) << typed;
    EXPECT_EQ(r.error().hint.substr(0, 14 + near.size()), "did you mean " + near + "?");
  }
  EXPECT_EQ(build_line("vm create wäb").error().hint.substr(0, 9), "a name is");
}

pb::VmSet set_of(const std::string& flags) { return command_of("vm set db " + flags).vm_set(); }
std::vector<std::uint32_t> numbers(const google::protobuf::RepeatedField<std::uint32_t>& all) {
  return {all.begin(), all.end()};
}

TEST(build, vm_set_sends_replaced_and_removed_settings) {
  const auto one = set_of("--no-label tier --no-port 8080 --no-publish 53/udp --label a=b");
  EXPECT_EQ(one.without().labels(0).key(), "tier");
  EXPECT_EQ(one.without().ports(0).host(), 8080u);
  EXPECT_TRUE(one.without().publish(0).udp());
  EXPECT_EQ(one.spec().labels(0).value(), "b");
  EXPECT_TRUE(one.fields().empty());
  EXPECT_FALSE(one.spec().has_placement()) << "no placement flag was given";

  const auto placed = set_of("--node any --require zone=a --require zone!=b");
  EXPECT_EQ(numbers(placed.placement()), (std::vector<std::uint32_t>{3}));
  EXPECT_EQ(placed.spec().placement().node(), 0u);
  EXPECT_EQ(placed.spec().placement().constraints_size(), 2);
  EXPECT_EQ(placed.without().placement().constraints(0).key(), "zone")
      << "the previous constraint on this label is removed";

  const auto connected = set_of("--ip 10.77.0.9 --ip 10.88.0.9");
  EXPECT_EQ(connected.spec().nics_size(), 2);
  EXPECT_TRUE(connected.fields().empty()) << "the VM keeps its networks";
  EXPECT_EQ(numbers(set_of("--network lab").fields()), (std::vector<std::uint32_t>{22}));
  EXPECT_EQ(numbers(set_of("--replicas 1").fields()), (std::vector<std::uint32_t>{17}));
  EXPECT_EQ(numbers(set_of("--user me").first_boot()), (std::vector<std::uint32_t>{2, 5}))
      << "custom user data is cleared too, because it defines the logins";
  EXPECT_FALSE(build_line("vm set db"));
  EXPECT_FALSE(build_line("vm set db --no-port x"));
}

TEST(build, keys_and_values_at_the_limit_pass) {
  EXPECT_TRUE(build_line("kv get " + std::string(1024, 'k')));
  EXPECT_TRUE(build_line("kv put k " + std::string(MiB, 'v')));
}

}  // namespace
}  // namespace blixard::cli
