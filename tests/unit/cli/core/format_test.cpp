// Tests the JSON and text output of commands. The expected JSON shapes are the documented ones.
#include "runtime/cli/core/format.hpp"

#include <gmock/gmock.h>
#include <nlohmann/json.hpp>

#include "runtime/base/text/text_table.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using namespace test;
using unordered_json = nlohmann::json;
using ::testing::HasSubstr;

TEST(json_answer, ok_has_index_term_node_and_result) {
  auto a = good();
  a.mutable_kv()->set_version(3);
  EXPECT_EQ(
      shown(a, "kv put k v"),
      unordered_json::parse(R"({"op":"ok","index":91,"term":4,"node":1,"result":{"version":3}})"));
  EXPECT_EQ(shown(a, "kv cas k a b")["result"], unordered_json::parse(R"({"version":3})"));
}

TEST(json_answer, fields_are_in_the_documented_order_on_one_line) {
  auto a = good();
  a.mutable_kv()->set_version(3);
  const auto inv = command("kv put k v");
  EXPECT_EQ(render_json(result_from(a), &inv, "7"),
            R"({"id":7,"op":"ok","index":91,"term":4,"node":1,"result":{"version":3}})");
}

TEST(json_answer, ids_of_any_kind_are_echoed) {
  for (const std::string id : {"7", "\"seven\"", "null", "[1,{\"a\":2}]", "18446744073709551615"})
    EXPECT_EQ(shown(good(), "kv delete k", id)["id"], unordered_json::parse(id)) << id;
  EXPECT_FALSE(shown(good(), "kv delete k").contains("id"));
}

TEST(json_answer, a_failure_that_observed_the_state_has_an_index) {
  EXPECT_EQ(shown(failed(errc::conflict, 92), "kv cas k a b", "7"),
            unordered_json::parse(R"({"id":7,"op":"fail","index":92,"term":4,"error":
                {"code":"conflict","message":"what happened","hint":"what to do"}})"));
  EXPECT_FALSE(shown(failed(errc::no_leader), "kv get k").contains("index"));
}

TEST(json_answer, overloaded_includes_the_retry_delay) {
  auto a = failed(errc::overloaded);
  a.set_retry_after_ms(120);
  EXPECT_EQ(shown(a, "kv put k v")["error"]["retry_after_ms"], 120);
}

TEST(json_answer, op_reflects_the_outcome_of_the_error_code) {
  for (int i = 1; i < errc_count; ++i) {
    const auto code = static_cast<errc>(i);
    const auto op = shown(failed(code), "kv put k v")["op"];
    EXPECT_EQ(op, outcome_of(code) == outcome::info ? "info" : "fail") << to_string(code);
  }
  const auto lost = render_json(result_of(make_error(errc::connection_lost, "gone")), nullptr);
  EXPECT_EQ(unordered_json::parse(lost)["op"], "info");
}

TEST(json_answer, an_unknown_error_code_or_unparsable_answer_is_an_unknown_outcome) {
  pb::Answer newer;
  newer.set_error(200);
  EXPECT_EQ(shown(newer, "kv put k v")["op"], "info");
  const std::string garbage = "\xff\xff\xff";
  const auto r = result_of(std::as_bytes(std::span(garbage)));
  EXPECT_EQ(r.failure.code, errc::internal);
}

TEST(json_shape, kv) {
  auto a = good();
  a.mutable_kv()->set_key("k");
  a.mutable_kv()->set_value("v");
  a.mutable_kv()->set_version(3);
  EXPECT_EQ(shown(a, "kv get k")["result"],
            unordered_json::parse(R"({"key":"k","value":"v","version":3})"));
  auto done = good();
  done.mutable_done();
  EXPECT_EQ(shown(done, "kv delete k")["result"], unordered_json::object());
  done.set_message("a snapshot is taken");
  EXPECT_EQ(shown(done, "cluster snapshot")["result"]["text"], "a snapshot is taken");
  EXPECT_EQ(text_of(done, "cluster snapshot"), "a snapshot is taken\n");
  EXPECT_EQ(result_from(done).failure.message, "")
      << "the message of a successful answer is not an error";
  auto list = good();
  *list.mutable_kv_items()->add_items() = a.kv();
  EXPECT_EQ(shown(list, "kv list")["result"]["items"],
            unordered_json::parse(R"([{"key":"k","value":"v","version":3}])"));
}

TEST(json_shape, binary_values_are_also_given_as_base64) {
  auto a = good();
  a.mutable_kv()->set_key("k");
  a.mutable_kv()->set_value("\xff\x00x", 3);
  EXPECT_EQ(shown(a, "kv get k")["result"]["value_base64"], "/wB4");
  a.mutable_kv()->set_value("\xff\x01", 2);
  EXPECT_EQ(shown(a, "kv get k")["result"]["value_base64"], "/wE=");
  a.mutable_kv()->set_value("\xff", 1);
  EXPECT_EQ(shown(a, "kv get k")["result"]["value_base64"], "/w==");
  a.mutable_kv()->set_value("text");
  EXPECT_FALSE(shown(a, "kv get k")["result"].contains("value_base64"));
}

TEST(json_shape, vm) {
  auto a = good();
  *a.mutable_vm() = sample_vm();
  for (const std::string line : {"vm show web", "vm create web", "vm stop web"}) {
    const auto vm = shown(a, line)["result"];
    EXPECT_EQ(vm["name"], "web") << line;
    EXPECT_EQ(vm["tenant"], "default");
    EXPECT_EQ(vm["id"], 5);
    EXPECT_EQ(vm["generation"], 3);
    EXPECT_EQ(vm["desired"], "running");
    EXPECT_EQ(vm["phase"], "running");
    EXPECT_EQ(vm["node"], 2);
    EXPECT_EQ(vm["backend"], "qemu");
    EXPECT_EQ(vm["pid"], 4242);
    EXPECT_EQ(vm["reason"], "");
    EXPECT_EQ(vm["memory_bytes"], 512 << 20);
    EXPECT_EQ(vm["labels"]["tier"], "front");
  }
  auto list = good();
  *list.mutable_vms()->add_vms() = sample_vm();
  EXPECT_EQ(shown(list, "vm list")["result"]["vms"][0]["name"], "web");
  auto none = good();
  none.mutable_vms();
  EXPECT_EQ(shown(none, "vm list")["result"],
            unordered_json::parse(R"({"vms":[],"truncated":false,"next":""})"));
}

TEST(json_shape, explain) {
  auto a = good();
  auto& d = *a.mutable_decision();
  d.set_node(2);
  auto* c = d.add_candidates();
  c->set_node(2);
  c->set_score(0.75);
  auto* r = d.add_rejected();
  r->set_node(1);
  r->add_reasons("needs 4G of memory, 1G is free");
  d.set_fix("free 3G on node 1");
  EXPECT_EQ(shown(a, "vm explain web")["result"],
            unordered_json::parse(R"({"name":"web","node":2,"index":91,
      "candidates":[{"node":2,"score":0.75}],
      "rejected":[{"node":1,"reasons":["needs 4G of memory, 1G is free"]}],
      "fix":"free 3G on node 1"})"));
}

TEST(json_shape, nodes_and_status) {
  auto a = good();
  auto& n = *a.mutable_nodes()->add_nodes();
  n.set_id(2);
  n.set_state(pb::NODE_CORDONED);
  n.set_condition("cordoned");
  n.mutable_capacity()->set_vcpus(8);
  n.mutable_allocated()->set_memory_bytes(1024);
  const auto node = shown(a, "node list")["result"]["nodes"][0];
  EXPECT_EQ(node["id"], 2);
  EXPECT_EQ(node["state"], "cordoned");
  EXPECT_EQ(node["capacity"]["vcpus"], 8);
  EXPECT_EQ(node["allocated"]["memory_bytes"], 1024);
  EXPECT_EQ(node["labels"], unordered_json::object());
  EXPECT_EQ(shown(a, "node show 2")["result"]["id"], 2);

  auto b = good();
  auto& s = *b.mutable_status();
  s.set_cluster_id(0xABCDEF);
  s.set_leader(1);
  s.set_term(4);
  s.set_commit_index(91);
  s.set_applied_index(90);
  auto& m = *s.add_members();
  m.set_id(1);
  m.set_address("127.0.0.1:7001");
  m.set_role("leader");
  m.set_state("ready");
  m.set_match_index(91);
  m.set_version("0.1.0");
  const auto status = shown(b, "cluster status")["result"];
  EXPECT_EQ(status["cluster_id"], "0000000000abcdef");
  EXPECT_EQ(status["leader"], 1);
  EXPECT_EQ(status["commit_index"], 91);
  EXPECT_EQ(status["applied_index"], 90);
  const auto member = status["nodes"][0];
  EXPECT_EQ(member["address"], "127.0.0.1:7001");
  EXPECT_EQ(member["role"], "leader");
  EXPECT_EQ(member["state"], "ready");
  EXPECT_EQ(member["match_index"], 91);
  EXPECT_EQ(member["version"], "0.1.0");
}

TEST(json_shape, digest_caches_and_lines) {
  auto d = good();
  d.mutable_digest()->set_index(42);
  d.mutable_digest()->set_digest("00ff");
  EXPECT_EQ(shown(d, "cluster digest --at 42")["result"],
            unordered_json::parse(R"({"index":42,"digest":"00ff"})"));
  auto c = good();
  c.mutable_caches()->add_caches()->set_name("summary");
  EXPECT_EQ(shown(c, "cache stats")["result"]["caches"][0]["name"], "summary");
  auto l = good();
  l.mutable_lines()->add_lines("one");
  EXPECT_EQ(shown(l, "vm logs web")["result"], unordered_json::parse(R"({"lines":["one"]})"));
}

TEST(json_answer, a_rejected_create_still_includes_the_result) {
  auto a = failed(errc::unplaceable, 5);
  *a.mutable_vm() = sample_vm();
  const auto out = shown(a, "vm create web");
  EXPECT_EQ(out["op"], "fail");
  EXPECT_EQ(out["result"]["name"], "web");
}

// ---------------------------------------------------------------- text output

TEST(text, kv_get_prints_the_value_alone) {
  auto a = good();
  a.mutable_kv()->set_value("v");
  EXPECT_EQ(text_of(a, "kv get k"), "v\n");
  a.mutable_kv()->set_version(3);
  EXPECT_EQ(text_of(a, "kv put k v"), "ok, version 3 (index 91)\n");
}

TEST(text, a_vm_that_is_not_running_shows_the_reason) {
  auto a = good();
  *a.mutable_vm() = sample_vm();
  EXPECT_EQ(text_of(a, "vm show web").find("reason"), std::string::npos);
  EXPECT_NE(text_of(a, "vm show web").find("512M"), std::string::npos);
  EXPECT_EQ(text_of(a, "vm create web"), "web: running on node 2\n");

  a.mutable_vm()->set_phase(pb::PHASE_FAILED);
  a.mutable_vm()->set_reason("qemu: could not open /k: No such file");
  EXPECT_NE(text_of(a, "vm show web").find("reason        qemu: could not open /k"),
            std::string::npos)
      << text_of(a, "vm show web");

  a.mutable_vm()->set_phase(pb::PHASE_STOPPED);
  a.mutable_vm()->set_desired(pb::DESIRED_STOPPED);
  a.mutable_vm()->clear_reason();
  EXPECT_NE(text_of(a, "vm show web").find("'vm start web' starts the VM"), std::string::npos);

  a.mutable_vm()->mutable_spec()->set_tenant("acme");
  EXPECT_THAT(text_of(a, "vm show web"), HasSubstr("'vm start web --tenant acme' starts the VM"));

  a.mutable_vm()->set_phase(pb::PHASE_PENDING);
  a.mutable_vm()->set_desired(pb::DESIRED_RUNNING);
  auto* r = a.mutable_vm()->add_rejected();
  r->set_node(1);
  r->add_reasons("cordoned");
  a.mutable_vm()->set_fix("node uncordon 1");
  const auto pending = text_of(a, "vm show web");
  EXPECT_NE(pending.find("  node 1: cordoned\n"), std::string::npos) << pending;
  EXPECT_NE(pending.find("fix: node uncordon 1\n"), std::string::npos);
}

invocation command_with_placement() {
  return command(
      "vm create web --node 2 --strategy round_robin --require zone=a --require gpu --require !old "
      "--require disk!=hdd --anti-affinity db --max-per-node 2 --soft --priority 700 --no-preempt");
}

TEST(text, text_shows_non_default_placement_and_json_shows_all_of_it) {
  auto a = good();
  auto& spec = *a.mutable_vm()->mutable_spec();
  spec.set_name("web");
  spec.set_priority(500);
  const auto plain = text_of(a, "vm show web");
  for (const std::string field :
       {"pinned", "strategy", "\nrequires", "affinity", "priority", "preempt"})
    EXPECT_EQ(plain.find(field), std::string::npos) << plain;
  EXPECT_EQ(shown(a, "vm show web")["result"]["placement"],
            unordered_json::parse(
                R"({"strategy":"most_available","node":0,"require":[],"anti_affinity":"",
                            "max_per_node":0,"soft":false,"spread":""})"));

  pb::Command command;
  const auto inv = command_with_placement();
  const auto create = inv.spec->build(inv, {});
  ASSERT_TRUE(create) << create.error().message;
  ASSERT_TRUE(command.ParseFromArray(create->body.data(), static_cast<int>(create->body.size())));
  spec = command.vm_create().spec();
  const auto text = text_of(a, "vm show web");
  EXPECT_THAT(text, HasSubstr("pinned to      node 2\n"));
  EXPECT_THAT(text, HasSubstr("strategy       round_robin\n"));
  EXPECT_THAT(text, HasSubstr("requires       zone=a gpu !old disk!=hdd\n"));
  EXPECT_THAT(text, HasSubstr("anti-affinity  db, at most 2 per node, if possible\n"));
  EXPECT_THAT(text, HasSubstr("priority       700\n"));
  EXPECT_THAT(text, HasSubstr("warning: --no-preempt has no effect"));
  const auto vm = shown(a, "vm show web")["result"];
  EXPECT_EQ(vm["placement"], unordered_json::parse(R"({"strategy":"round_robin","node":2,
      "require":["zone=a","gpu","!old","disk!=hdd"],"anti_affinity":"db","max_per_node":2,
      "soft":true,"spread":""})"));
  EXPECT_EQ(vm["preemptible"], false);
}

pb::Vm vm_with_history() {
  auto vm = sample_vm();
  vm.set_phase_ms(1'795'485'423'609);
  vm.set_restarts(1);
  vm.set_crashes(2);
  vm.add_gave_up(3);
  vm.add_gave_up(1);
  vm.set_retry_ms(1'795'485'433'609);
  auto& e = *vm.add_events();
  e.set_index(17);
  e.set_time_ms(1'795'485'423'609);
  e.set_text("node 1 could not run it: \x1b[31mno kernel");
  return vm;
}

TEST(text, a_vm_shows_its_history_and_retry_time) {
  auto a = good();
  *a.mutable_vm() = vm_with_history();
  const auto text = text_of(a, "vm show web");
  EXPECT_THAT(text, HasSubstr("phase         running since 2026-11-24 01:57:03Z\n"));
  EXPECT_THAT(text, HasSubstr("restarts      1 requested; failed 2 times\n"));
  EXPECT_THAT(
      text, HasSubstr("failed on     node 3, 1; may run there again after 2026-11-24 01:57:13Z\n"));
  EXPECT_THAT(
      text,
      HasSubstr("history:\n  2026-11-24 01:57:03Z  node 1 could not run it: \\x1b[31mno kernel\n"));
}

TEST(json_shape, a_vms_history) {
  auto a = good();
  *a.mutable_vm() = vm_with_history();
  const auto vm = shown(a, "vm show web")["result"];
  EXPECT_EQ(vm["crashes"], 2);
  EXPECT_EQ(vm["phase_ms"], 1'795'485'423'609);
  EXPECT_EQ(vm["retry_ms"], 1'795'485'433'609);
  EXPECT_EQ(vm["gave_up"], unordered_json::parse("[3,1]"));
  EXPECT_EQ(vm["events"][0]["index"], 17);
  EXPECT_EQ(vm["events"][0]["time_ms"], 1'795'485'423'609);
  EXPECT_EQ(vm["events"].size(), 1U);
}

std::string failure_of(errc code, const std::string& message, const std::string& hint,
                       const std::string& line) {
  const auto inv = parse_command(*split_words(line));
  return render_failure(result_of(make_error(code, message, hint)), &*inv);
}

TEST(text, errors_show_message_code_and_hint) {
  EXPECT_EQ(failure_of(errc::conflict, "version is 3", "read it again", "kv cas k a b"),
            "error: version is 3 (conflict)\nhint: read it again\n");
  EXPECT_EQ(failure_of(errc::not_found, "", "", "kv get k"), "error: not_found (not_found)\n");
}

TEST(text, long_quoted_values_in_errors_are_shortened) {
  const std::string given(1000, 'x');
  for (const std::string quote : {"'", "\""}) {
    const auto text = failure_of(
        errc::not_found, "node's key " + quote + given + quote + " is not there", "", "kv get k");
    EXPECT_LE(display_width(text), 110U) << text;
    EXPECT_THAT(text, HasSubstr("x" + quote + " is not there (not_found)"));
  }
  EXPECT_LE(failure_of(errc::internal, given, "", "kv get k").size(), 420U);
  const std::string two =
      "VM 'a' of 'b' isn't 'c'; it's \"d\" since long ago, for as long as anybody can tell";
  EXPECT_THAT(failure_of(errc::not_found, two, "", "vm show a"), HasSubstr(two));
}

TEST(text, an_unknown_outcome_is_mentioned_only_for_commands_that_change_state) {
  for (const std::string line :
       {"kv put a b", "vm stop web", "vm stop --label x", "cluster remove 3", "vm create web"})
    EXPECT_THAT(failure_of(errc::timeout, "no answer", "", line),
                testing::HasSubstr("outcome is unknown"))
        << line;
  for (const std::string line : {"kv get a", "vm list", "cluster digest", "wait vm web", "metrics"})
    EXPECT_EQ(failure_of(errc::timeout, "no answer", "", line), "error: no answer (timeout)\n");
}

TEST(text, a_rejected_create_lists_reasons_per_node_and_then_the_hint) {
  auto a = failed(errc::unplaceable, 5);
  auto* r = a.mutable_decision()->add_rejected();
  r->set_node(2);
  r->add_reasons("cordoned");
  r->add_reasons("too small");
  EXPECT_EQ(
      render_failure(result_from(a), nullptr),
      "error: what happened (unplaceable)\n  node 2: cordoned; too small\nhint: what to do\n");
}

TEST(text, a_command_reports_the_pending_state_change) {
  auto a = good();
  auto& vm = *a.mutable_vm() = sample_vm();
  vm.set_desired(pb::DESIRED_RUNNING);
  vm.set_phase(pb::PHASE_SCHEDULED);
  EXPECT_EQ(text_of(a, "vm create web"),
            "web: scheduled on node 2; 'wait vm web' waits until it runs\n");
  vm.mutable_spec()->set_tenant("acme");
  EXPECT_EQ(text_of(a, "vm create web"),
            "acme/web: scheduled on node 2; 'wait vm web --tenant acme' waits until it runs\n");
  vm.mutable_spec()->set_tenant("default");
  vm.set_phase(pb::PHASE_RUNNING);
  vm.set_reason("a process, no virtual machine");
  EXPECT_EQ(text_of(a, "wait vm web"), "web: running on node 2 (a process, no virtual machine)\n");
  vm.clear_reason();
  vm.set_desired(pb::DESIRED_PAUSED);
  EXPECT_EQ(text_of(a, "vm pause web"), "web: running on node 2, to be paused\n");
  vm.set_phase(pb::PHASE_PAUSED);
  EXPECT_EQ(text_of(a, "vm pause web"), "web: paused on node 2\n");
  vm.set_desired(pb::DESIRED_RUNNING);
  EXPECT_EQ(text_of(a, "vm resume web"), "web: paused on node 2, to be resumed\n");
}

TEST(text, explain_distinguishes_the_current_node_from_the_best_node) {
  auto a = good();
  auto& d = *a.mutable_decision();
  d.set_node(1);
  const auto add = [&d](std::uint64_t node, double score) {
    auto& c = *d.add_candidates();
    c.set_node(node);
    c.set_score(score);
  };
  add(1, 0.5);
  add(3, -999999.5);
  EXPECT_EQ(text_of(a, "vm explain web"),
            "web: node 1 (at index 91)\n"
            "  node 1: score 0.500\n"
            "  node 3: last resort: the VM has failed on this node, or its anti-affinity group is "
            "full there\n");
  d.set_node(2);
  EXPECT_THAT(
      text_of(a, "vm explain web"),
      testing::StartsWith("web: node 2 (at index 91); a new placement would choose node 1\n"));
}

TEST(text, one_node_is_shown_as_fields_and_several_as_a_table) {
  auto a = good();
  auto& n = *a.mutable_nodes()->add_nodes();
  n.set_id(7);
  n.set_name("rack-7");
  n.mutable_capacity()->set_vcpus(8);
  n.mutable_allocated()->set_vcpus(3);
  EXPECT_THAT(text_of(a, "node show 7"), testing::HasSubstr("vcpus     3/8 allocated\n"));
  EXPECT_THAT(text_of(a, "node list"), testing::StartsWith("ID  NAME"));
}

TEST(text, a_disk_that_cannot_be_written_has_no_free_space) {
  auto a = good();
  auto& n = *a.mutable_nodes()->add_nodes();
  n.mutable_capacity()->set_disk_bytes(8ULL << 30U);
  n.mutable_allocated()->set_disk_bytes(1ULL << 30U);
  n.set_condition("ready");
  EXPECT_THAT(text_of(a, "node list"), testing::HasSubstr(" 1/8G"));
  for (const char* state : {"disk_full", "read_only"}) {
    n.set_condition(state);
    EXPECT_THAT(text_of(a, "node list"), testing::HasSubstr(" 1/1G"));
    EXPECT_THAT(text_of(a, "node show 1"), testing::HasSubstr("1G/1G allocated"));
  }
}

TEST(text, cluster_status_shows_node_names_and_certificate_expiry) {
  auto a = good();
  auto& s = *a.mutable_status();
  s.set_leader(2);
  for (const std::uint64_t id : {1, 2}) {
    auto& m = *s.add_members();
    m.set_id(id);
    m.set_name(id == 1 ? "node-1" : "rack-7");
    m.set_role("follower");
    m.set_match_index(77);
  }
  s.mutable_members(1)->set_certificate_ends(1'800'000'000);
  const auto text = text_of(a, "cluster status");
  EXPECT_THAT(text, HasSubstr("node rack-7\n")) << "the leader should be shown by name";
  EXPECT_THAT(text, Not(HasSubstr("MATCH"))) << "diagnostic columns need --wide";
  const auto wide = text_of(a, "cluster status --wide");
  EXPECT_THAT(wide, HasSubstr("MATCH"));
  EXPECT_EQ(render_text(result_from(a), command("cluster status"), any_width), wide);
  const auto member = shown(a, "cluster status")["result"]["nodes"][1];
  EXPECT_EQ(member["name"], "rack-7");
  EXPECT_EQ(member["certificate_ends"], 1'800'000'000);
}

TEST(text, cluster_status_summarises_capacity_and_usage) {
  auto a = good();
  auto& s = *a.mutable_status()->mutable_summary();
  s.set_nodes_total(3);
  s.set_nodes_healthy(2);
  s.mutable_total()->set_vcpus(8);
  s.mutable_total()->set_memory_bytes(3ULL << 30U);
  s.mutable_total()->set_disk_bytes(90ULL << 30U);
  s.mutable_used()->set_vcpus(1);
  s.mutable_used()->set_memory_bytes(256ULL << 20U);
  s.mutable_used()->set_disk_bytes(1ULL << 30U);
  EXPECT_THAT(text_of(a, "cluster status"), Not(HasSubstr("vcpus"))) << "unknown without a leader";
  a.mutable_status()->set_leader(1);
  EXPECT_THAT(text_of(a, "cluster status"), testing::HasSubstr("nodes    2 of 3 healthy\n"
                                                               "vcpus    1/8 allocated\n"
                                                               "memory   256M/3G allocated\n"
                                                               "disk     1G/90G allocated\n"
                                                               "vms      none\n"));
  s.set_nodes_leaving(1);
  EXPECT_THAT(text_of(a, "cluster status"), HasSubstr("nodes    2 of 3 healthy, 1 leaving\n"));
  EXPECT_EQ(shown(a, "cluster status")["result"]["summary"]["nodes_leaving"], 1);
}

TEST(text, a_filter_that_matches_no_metric_is_reported) {
  auto a = good();
  a.mutable_lines();
  EXPECT_EQ(text_of(a, "metrics rfat"), "no metric name contains rfat\n");
  EXPECT_EQ(text_of(a, "vm logs web"), "");
}

TEST(text, more_vcpus_than_qemu_supports_get_a_warning) {
  auto a = good();
  a.mutable_vm()->mutable_spec()->set_vcpus(256);
  EXPECT_THAT(text_of(a, "vm show web"), HasSubstr("more than 255 --vcpus"));
  a.mutable_vm()->mutable_spec()->mutable_process();
  EXPECT_THAT(text_of(a, "vm show web"), testing::Not(HasSubstr("255")));
}

TEST(text, control_characters_in_values_are_escaped) {
  EXPECT_EQ(printable("a\x1b[2J\nb\tc\x7f"), "a\\x1b[2J\\nb\\tc\\x7f");
  EXPECT_EQ(printable("\xc2\x9b"
                      "2J"),
            "\\xc2\\x9b2J")
      << "a C1 control is two bytes";
  EXPECT_EQ(printable("\xff"
                      "a\xc3"),
            "\\xffa\\xc3")
      << "invalid UTF-8";
  EXPECT_EQ(printable(std::string{'\xe2', '\x80', '\xae'} + "– …"), "\\xe2\\x80\\xae– …")
      << "U+202E would reverse the text";
  EXPECT_EQ(printable("größe 東京 🙂"), "größe 東京 🙂");
  EXPECT_EQ(for_terminal("a\n\tb\x1b]0;x\x07\n"), "a\n\tb\\x1b]0;x\\x07\n");
  auto a = good();
  auto* item = a.mutable_kv_items()->add_items();
  item->set_key("k");
  item->set_value("\x1b[2J");
  EXPECT_EQ(text_of(a, "kv list").find('\x1b'), std::string::npos);
  EXPECT_EQ(failure_of(errc::not_found, "key '\x1b[2J' is not there", "", "kv get x"),
            "error: key '\\x1b[2J' is not there (not_found)\n");
}

TEST(text_table, text_that_is_too_wide_is_shortened_in_the_middle) {
  EXPECT_EQ(abridged("short", 8), "short");
  EXPECT_EQ(abridged("12345678", 8), "12345678");
  EXPECT_EQ(abridged("123456789", 8), "12 ... 9");
  EXPECT_EQ(abridged("killed by signal 9: last words of the console (restart 1 of 3)", 40),
            "killed by signal 9 ...  (restart 1 of 3)");
  EXPECT_EQ(abridged("\xC3\xA4\xC3\xB6\xC3\xBC"
                     "456789",
                     8),
            "\xC3\xA4\xC3\xB6 ... 9");
}

TEST(text_table, the_last_row_counts_the_lines_that_do_not_fit) {
  const std::string five = "1\n2\n3\n4\n5\n";
  EXPECT_EQ(first_rows(five, 6, 80), five) << "the cursor occupies the sixth row";
  EXPECT_EQ(first_rows(five, 5, 80), "1\n2\n3\n... 2 more lines\n");
  EXPECT_EQ(first_rows(five, 3, 80), "1\n... 4 more lines\n");
  EXPECT_EQ(first_rows("12345678\n2\n3\n", 4, 4), "12345678\n... 2 more lines\n")
      << "the first line wraps to two rows";
  EXPECT_EQ(first_rows("", 5, 80), "");
}

TEST(columns, uses_as_many_columns_as_fit) {
  EXPECT_EQ(in_columns({}, 80), "");
  EXPECT_EQ(in_columns({"a", "bb", "c"}, 80), "a   bb  c\n");
  EXPECT_EQ(in_columns({"a", "bb", "c", "d"}, 6), "a   c\nbb  d\n");
  EXPECT_EQ(in_columns({"longer than that", "b"}, 5), "longer than that\nb\n");
}

TEST(text, columns_are_aligned_and_lines_have_no_trailing_blanks) {
  text_table t({"NAME", ">N", "X"});
  t.add({"a", "1", ""});
  t.add({"längst", "1000", "y"});
  EXPECT_EQ(t.str(),
            "NAME       N  X\n"
            "a          1\n"
            "längst  1000  y\n");
}

TEST(text, cluster_status_names_the_nodes_that_hold_the_feature_level_back) {
  auto a = good();
  a.mutable_status()->set_leader(2);
  a.mutable_status()->add_behind(2);
  EXPECT_THAT(text_of(a, "cluster status"), HasSubstr("until node 2 is updated\n"));
  EXPECT_EQ(shown(a, "cluster status")["result"]["behind"], unordered_json::parse("[2]"));
  a.mutable_status()->clear_behind();
  EXPECT_THAT(text_of(a, "cluster status"), Not(HasSubstr("is updated")));
  EXPECT_EQ(shown(a, "cluster status")["result"]["behind"], unordered_json::array());
}

TEST(text, cluster_status_explains_why_a_member_does_not_vote) {
  auto a = good();
  auto& s = *a.mutable_status();
  s.set_commit_index(1000);
  s.set_voters(1);
  const auto add = [&](const char* role, const char* state, std::uint64_t match) {
    auto& m = *s.add_members();
    m.set_id(static_cast<std::uint64_t>(s.members_size()));
    m.set_role(role);
    m.set_state(state);
    m.set_match_index(match);
    m.set_progress("replicate");
  };
  const auto why = [&](std::size_t i) {
    return shown(a, "cluster status")["result"]["nodes"][i]["no_vote"];
  };
  add("leader", "ready", 1000);
  EXPECT_THAT(text_of(a, "cluster status"), Not(HasSubstr("NO VOTE"))) << "all members vote";
  add("learner", "ready", 1000);
  add("learner", "ready", 10);
  add("learner", "unreachable", 1000);
  EXPECT_EQ(why(0), "");
  EXPECT_EQ(why(1), "enough others do");
  EXPECT_EQ(why(2), "not caught up");
  EXPECT_EQ(why(3), "unreachable");
  EXPECT_THAT(text_of(a, "cluster status"), HasSubstr("not caught up"));
  s.set_voters(3);
  EXPECT_EQ(why(1), "soon");
}

TEST(text, the_prompt_shows_node_role_and_term) {
  auto a = good();
  auto& s = *a.mutable_status();
  s.set_leader(2);
  s.set_term(3);
  auto& m = *s.add_members();
  m.set_id(1);
  m.set_role("follower");
  EXPECT_EQ(prompt_of(result_from(a)), "blixard n1 follower t3> ");
  s.set_leader(1);
  EXPECT_EQ(prompt_of(result_from(a)), "blixard n1 leader t3> ");
  EXPECT_EQ(prompt_of(result_of(make_error(errc::timeout, ""))), "blixard> ");
}

TEST(json_event, a_fatal_event_is_valid_json_for_any_message) {
  const auto e = unordered_json::parse(fatal_event(12, "disk \"x\"\nfull"));
  EXPECT_EQ(e["event"], "fatal");
  EXPECT_EQ(e["code"], 12);
  EXPECT_EQ(e["error"], "disk \"x\"\nfull");
}

}  // namespace
}  // namespace blixard::cli
