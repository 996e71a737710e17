// Tests commands that need several requests: actions on several VMs, paginated lists and
// confirmation prompts.
#include "runtime/cli/core/procedure.hpp"

#include <gmock/gmock.h>

#include <functional>
#include <nlohmann/json.hpp>
#include <stdexcept>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/consequence_limit.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

using ::testing::ContainsRegex;
using ::testing::HasSubstr;

pb::VmAction action_of(const request& r) {
  pb::Command c;
  EXPECT_TRUE(c.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
  return c.vm_action();
}

/// A fake node that fails for the VM "gone" and reports every other VM as stopped.
pb::Answer stop_vm(const request& r) {
  pb::Answer a;
  const auto action = action_of(r);
  if (action.name() == "gone") {
    a.set_error(static_cast<std::uint32_t>(errc::not_found));
    a.set_message("there is no VM gone");
    return a;
  }
  a.set_index(7);
  a.mutable_vm()->mutable_spec()->set_name(action.name());
  a.mutable_vm()->set_phase(pb::PHASE_STOPPED);
  return a;
}

TEST_F(procedure_test, every_vm_is_tried_and_the_first_failure_is_the_overall_result) {
  const auto r = run("vm stop a gone b a", stop_vm);
  EXPECT_EQ(r.failure.code, errc::not_found);
  ASSERT_EQ(r.each->size(), 3u) << "a name that is given twice is one VM";
  EXPECT_EQ(render_text(r, inv), "a: stopped\nb: stopped\n");
  EXPECT_EQ(render_failure(r, &inv), "error: gone: there is no VM gone (not_found)\n");
  const auto out = nlohmann::json::parse(render_json(r, &inv));
  EXPECT_EQ(out["op"], "fail");
  EXPECT_THAT(out["error"]["message"].get<std::string>(), HasSubstr("1 of 3 failed"));
  EXPECT_EQ(out["result"]["vms"][1]["name"], "gone");
  EXPECT_EQ(out["result"]["vms"][1]["error"]["code"], "not_found");
  EXPECT_EQ(out["result"]["vms"][2]["result"]["phase"], "stopped");
}

TEST_F(procedure_test, a_single_name_gives_a_single_result) {
  const auto r = run("vm stop a", stop_vm);
  EXPECT_FALSE(r.each);
  EXPECT_EQ(nlohmann::json::parse(render_json(r, &inv))["result"]["name"], "a");
}

TEST_F(procedure_test, at_most_32_commands_are_in_flight) {
  std::string line = "vm stop";
  for (int i = 0; i < 100; ++i) line += " v" + std::to_string(i);
  EXPECT_EQ(run(line, stop_vm).each->size(), 100u);
  EXPECT_EQ(most_open, 32u);
}

TEST_F(procedure_test, a_label_selects_the_vms_that_the_leader_lists_for_it) {
  std::vector<std::string> stopped;
  const auto r = run("vm stop --label tier=web", [&](const request& q) {
    if (q.kind == frame_kind::query) {
      pb::Answer a;
      EXPECT_THAT(query_of(q).vm_list().ShortDebugString(),
                  HasSubstr(R"(key: "tier" value: "web")"));
      EXPECT_EQ(query_of(q).vm_list().tenant(), "default");
      add_vm(a, "a");
      add_vm(a, "b");
      return a;
    }
    stopped.push_back(action_of(q).name());
    return stop_vm(q);
  });
  EXPECT_TRUE(r.ok());
  EXPECT_EQ(stopped, (std::vector<std::string>{"a", "b"}));
  EXPECT_TRUE(questions.empty()) << "only deletion needs confirmation";
}

TEST_F(procedure_test, a_label_selects_vms_beyond_the_first_page) {
  const auto r = run("vm start --label tier", [&](const request& q) {
    if (q.kind != frame_kind::query) return stop_vm(q);
    pb::Answer a;
    const bool first = query_of(q).vm_list().after().empty();
    add_vm(a, first ? "a" : "b");
    a.mutable_vms()->set_truncated(first);
    if (first) a.mutable_vms()->set_next("default/a");
    return a;
  });
  EXPECT_EQ(r.each->size(), 2u);
}

TEST_F(procedure_test, no_vm_is_changed_if_a_label_matches_too_many) {
  const auto r = run("vm delete --label tier --yes", [&](const request& q) {
    EXPECT_EQ(q.kind, frame_kind::query);
    pb::Answer a;
    for (int i = 0; i < 1000; ++i) add_vm(a, "a");
    a.mutable_vms()->set_truncated(true);
    a.mutable_vms()->set_next("default/a");
    return a;
  });
  EXPECT_EQ(r.failure.code, errc::too_large);
}

/// Answers as a leader does: the VM `db` has a disk, and the others have none.
pb::Answer delete_vm(const request& r) {
  if (r.kind != frame_kind::query) return stop_vm(r);
  pb::Answer a;
  pb::Command tried;
  if (!query_of(r).has_trial()) add_vm(a, "db");
  if (!query_of(r).has_trial() || !tried.ParseFromString(query_of(r).trial())) return a;
  const auto& name = tried.vm_action().name();
  if (name == "gone") a.set_error(static_cast<std::uint32_t>(errc::not_found));
  if (name != "gone") a.mutable_consequences()->add_stops(name + " stops.");
  if (name == "db") a.mutable_consequences()->add_destroys("Its disk is lost.");
  return a;
}

TEST_F(procedure_test, deleting_several_vms_needs_confirmation) {
  EXPECT_EQ(run("vm delete a gone db", delete_vm, false).failure.code, errc::cancelled);
  EXPECT_EQ(questions.at(0),
            "The VMs are deleted. Attached disks are kept.\na stops.\ndb stops.\n"
            "Its disk is lost.\nRun `vm delete a, gone, db`?");
  EXPECT_TRUE(run("vm delete a b", delete_vm, true).ok());
  EXPECT_EQ(questions.size(), 2U) << "once for the whole batch";
  questions.clear();
  EXPECT_TRUE(run("vm delete a b --yes", stop_vm, false).ok());
  EXPECT_TRUE(run("vm delete a b", stop_vm, false, caller::program).ok());
  EXPECT_TRUE(questions.empty());
}

TEST_F(procedure_test, only_the_first_vms_of_a_batch_are_tried) {
  int trials = 0;
  const auto node = [&](const request& q) {
    trials += q.kind == frame_kind::query ? 1 : 0;
    return delete_vm(q);
  };
  EXPECT_EQ(run("vm delete v{1..100}", node).each->size(), 100U);
  EXPECT_EQ(trials, consequences_max);
}

TEST_F(procedure_test, deleting_by_label_needs_confirmation) {
  const auto node = [&](const request& q) {
    EXPECT_EQ(q.kind, frame_kind::query) << "nothing is deleted";
    return delete_vm(q);
  };
  EXPECT_EQ(run("vm delete --label tier", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Its disk is lost.\nRun `vm delete db`?"));
}

TEST_F(procedure_test, deleting_one_vm_needs_confirmation_only_if_data_is_lost) {
  EXPECT_EQ(run("vm delete db --tenant shop", delete_vm, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Its disk is lost.\nRun `vm delete db --tenant shop`?"));
  const auto r = run("vm delete db", delete_vm, true);
  EXPECT_TRUE(r.ok());
  EXPECT_EQ(r.each, nullptr) << "a single VM gives a single result";
  EXPECT_EQ(r.answer->vm().spec().name(), "db");
  questions.clear();
  EXPECT_TRUE(run("vm delete a", delete_vm, false).ok());
  EXPECT_EQ(run("vm delete gone", delete_vm).failure.code, errc::not_found);
  EXPECT_TRUE(run("vm delete db --yes", stop_vm, false).ok());
  EXPECT_TRUE(run("vm delete db", stop_vm, false, caller::program).ok());
  EXPECT_TRUE(questions.empty());
}

TEST_F(procedure_test, a_leader_of_the_previous_release_leaves_only_the_declared_sentence) {
  EXPECT_EQ(run(
                "vm delete a", [](const request&) { return pb::Answer{}; }, false)
                .failure.code,
            errc::cancelled);
  EXPECT_EQ(questions.at(0), "The VMs are deleted. Attached disks are kept.\nRun `vm delete a`?");
}

TEST_F(procedure_test, a_vm_is_not_deleted_without_the_question_if_it_cannot_be_read) {
  const auto node = [](const request& q) {
    EXPECT_EQ(q.kind, frame_kind::query);
    pb::Answer a;
    a.set_error(static_cast<std::uint32_t>(errc::timeout));
    return a;
  };
  EXPECT_EQ(run("vm delete db", node, false).failure.code, errc::timeout);
}

TEST_F(procedure_test, time_at_a_prompt_does_not_count_towards_the_timeout) {
  prompt_delay_ms = 3'600'000;
  std::string line = "vm delete";
  for (int i = 0; i < 100; ++i) line += " v" + std::to_string(i);
  EXPECT_TRUE(run(line, delete_vm).ok());
  std::uint32_t left_ms = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::admin) left_ms = q.timeout_ms;
    return a;
  };
  EXPECT_TRUE(run("cluster remove 3 --no-drain", node).ok());
  EXPECT_EQ(left_ms, 10'000u);
}

TEST_F(procedure_test, a_question_shows_the_command_as_it_will_run) {
  const auto node = [](const request&) { return pb::Answer{}; };
  EXPECT_TRUE(run("cluster remove 1 --no-drain -o json", node).ok());
  EXPECT_THAT(
      questions.at(0),
      ::testing::EndsWith("Run `cluster remove 1 --no-drain`, and remove the node permanently?"));
  EXPECT_TRUE(run("vm delete a b --now --tenant shop", node).ok());
  EXPECT_THAT(questions.at(1), ::testing::EndsWith("Run `vm delete a, b --now --tenant shop`?"));
}

TEST_F(procedure_test, the_default_timeout_of_a_batch_counts_from_its_last_progress) {
  const auto slow_node = [&](errc code) {
    return [this, code](const request&) {
      now_ms += 100;
      pb::Answer a;
      a.set_node(1);
      a.set_error(static_cast<std::uint32_t>(code));
      return a;
    };
  };
  const auto last_outcome = [&](const std::string& flags, errc code) {
    return run("vm stop v{1..300}" + flags, slow_node(code)).each->back().failure.code;
  };
  EXPECT_EQ(last_outcome("", errc::ok), errc::ok);
  EXPECT_EQ(last_outcome("", errc::not_found), errc::not_found);
  EXPECT_EQ(last_outcome("", errc::no_leader), errc::cancelled);
  EXPECT_EQ(last_outcome(" --timeout 10", errc::ok), errc::cancelled);
}

TEST_F(procedure_test, many_failures_are_summed_up_by_their_kind) {
  std::vector<command_result> each(1);
  const auto fail = [&](const std::string& name, errc code, const std::string& message) {
    each.emplace_back(result_of(make_error(code, message))).about = name;
  };
  for (char c = 'a'; c <= 'z'; ++c) fail({c}, errc::not_found, std::string{"no VM '"} + c + "'");
  fail("late", errc::cancelled, "not attempted");
  EXPECT_EQ(
      render_failure(result_of_each(each), nullptr),
      "error: a: no VM 'a' (not_found)\nlikewise: b, c, d, e, f and 20 more\n"
      "error: late: not attempted (cancelled)\n27 of 28 failed; -o json has the error of each\n");
  for (char c = 'A'; c <= 'J'; ++c) fail({'x', c}, errc::conflict, {c});
  EXPECT_THAT(render_failure(result_of_each(each), nullptr),
              HasSubstr("error: xH: H (conflict)\nother errors: xI, xJ\n37 of 38 failed"));
}

TEST_F(procedure_test, names_and_labels_are_mutually_exclusive) {
  const auto unused_node = [](const request&) -> pb::Answer {
    throw std::logic_error("unexpected request");
  };
  EXPECT_EQ(run("vm stop a --label x", unused_node).failure.code, errc::invalid_argument);
}

TEST_F(procedure_test, pause_waits_for_the_vm_unless_the_caller_is_a_program) {
  int polls = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    a.set_index(q.kind == frame_kind::command ? 7 : 9);
    a.mutable_vm()->mutable_spec()->set_name("web");
    a.mutable_vm()->set_phase(q.kind == frame_kind::query && ++polls == 3 ? pb::PHASE_PAUSED
                                                                          : pb::PHASE_RUNNING);
    return a;
  };
  const auto r = run("vm pause web", node);
  EXPECT_EQ(phase_of(r), "paused");
  EXPECT_EQ(r.index, log_index{7}) << "the index is the command's, not the poll's";
  EXPECT_EQ(polls, 3);
  polls = 0;
  EXPECT_EQ(phase_of(run("vm pause web", node, true, caller::program)), "running");
  EXPECT_EQ(polls, 0);
}

TEST_F(procedure_test, pause_times_out_if_the_vm_keeps_running) {
  const auto r = run("vm pause web --timeout 2", [](const request&) {
    pb::Answer a;
    a.mutable_vm()->set_phase(pb::PHASE_RUNNING);
    return a;
  });
  EXPECT_EQ(r.failure.code, errc::timeout);
  EXPECT_EQ(r.failure.message, "web is not paused after 2s, it is running");
  EXPECT_LE(now_ms, 3100u);
}

TEST_F(procedure_test, a_sorted_list_is_sorted_across_all_pages) {
  const auto r = run("vm list --sort node --limit 2", [&](const request& q) {
    pb::Answer a;
    const bool first = query_of(q).vm_list().after().empty();
    add_vm(a, first ? "a" : "c", "web", first ? 3 : 1);
    add_vm(a, first ? "b" : "d", "web", 2);
    if (first) a.mutable_vms()->set_next("default/b");
    return a;
  });
  const auto out = nlohmann::json::parse(render_json(r, &inv))["result"];
  ASSERT_EQ(out["vms"].size(), 2u);
  EXPECT_EQ(out["vms"][0]["name"], "c");
  EXPECT_EQ(out["vms"][1]["name"], "b");
  EXPECT_EQ(out["truncated"], true);
}

/// A fake node with 110,000 VMs, in pages of 10,000. The higher a VM's number, the more memory it
/// has.
pb::Answer many_vms(const request& q) {
  const auto after = query_of(q).vm_list().after();
  const int from = after.empty() ? 0 : std::stoi(after.substr(9)) + 1;
  pb::Answer a;
  for (int i = from; i < std::min(from + 10'000, 110'000); ++i) {
    auto& spec = *a.mutable_vms()->add_vms()->mutable_spec();
    spec.set_tenant("default");
    spec.set_name("v" + std::to_string(i));
    spec.set_memory_bytes(static_cast<std::uint64_t>(i));
  }
  const bool more = from + 10'000 < 110'000;
  a.mutable_vms()->set_truncated(more);
  if (more) a.mutable_vms()->set_next("default/v" + std::to_string(from + 9'999));
  return a;
}

TEST_F(procedure_test, a_sorted_list_is_paginated_in_sort_order) {
  std::vector<std::string> names;
  std::string after;
  for (int page = 0; page < 2; ++page) {
    const auto r = run("vm list --sort memory --limit 2" + after, many_vms);
    const auto out = nlohmann::json::parse(render_json(r, &inv))["result"];
    for (const auto& vm : out["vms"]) names.push_back(vm["name"]);
    EXPECT_EQ(out["truncated"], true);
    after = " --after=" + out["next"].get<std::string>();
  }
  EXPECT_THAT(names, testing::ElementsAre("v109999", "v109998", "v109997", "v109996"));
  const auto last = run("vm list --sort memory --after=-1/default/v1", many_vms);
  EXPECT_EQ(last.answer->vms().vms_size(), 1);
  EXPECT_FALSE(last.answer->vms().truncated());
  EXPECT_EQ(last.answer->vms().next(), "");
}

TEST_F(procedure_test, invalid_list_arguments_are_rejected_before_any_request) {
  const auto unused_node = [](const request&) -> pb::Answer {
    throw std::logic_error("unexpected request");
  };
  for (const std::string line :
       {"vm list --sort node --after default/web", "vm list --sort node --limit x",
        "vm list --sort node --after x/default/web", "disk list --after web",
        "disk list --after a/b/c/d", "disk list --limit 0"})
    EXPECT_EQ(run(line, unused_node).failure.code, errc::invalid_argument) << line;
}

TEST_F(procedure_test, a_label_that_matches_too_many_vms_is_rejected) {
  const auto r = run("vm stop --label !x", many_vms);
  EXPECT_EQ(r.failure.code, errc::too_large);
  EXPECT_EQ(r.failure.message, "more than 100000 VMs have these labels");
}

TEST_F(procedure_test, disk_list_includes_attached_unattached_and_set_aside_disks) {
  const auto node = [](const request& q) {
    pb::Answer a;
    if (query_of(q).has_disk_list()) {
      auto& free = *a.mutable_disks()->add_items();
      free.set_key("default/data");
      free.mutable_disk()->set_id(std::string(16, 'f'));
      free.mutable_disk()->set_name("data");
      return a;
    }
    if (query_of(q).has_node_list()) {
      auto& n = *a.mutable_nodes()->add_nodes();
      n.set_id(2);
      auto& k = *n.add_kept();
      k.set_id(std::string(16, 'k'));
      k.set_vm("old");
      k.set_bytes(3 << 20);
      k.set_disk(true);
      return a;
    }
    add_vm(a, "web");
    auto& d = *a.mutable_vms()->mutable_vms(0)->add_disks();
    d.set_id(std::string(16, 'd'));
    d.set_bytes(1 << 30);
    d.add_copies()->set_node(1);
    return a;
  };
  const auto r = run("disk list", node);
  const auto text = render_text(r, inv);
  EXPECT_THAT(text, ContainsRegex("\ndata +- +- +- +detached\n"));
  EXPECT_THAT(text, ContainsRegex("\nweb +web +1G +1 +in use\n"));
  EXPECT_THAT(text, ContainsRegex("\n6b6b[-0-9a-f]+ +old +3M +2 +leftover disk\n"));
  EXPECT_THAT(text, HasSubstr("'disk delete DISK'")) << "the hint names the column with the ID";
  const auto with_ids = render_text(run("disk list --wide", node), inv);
  EXPECT_THAT(with_ids, HasSubstr("'disk delete ID'"));
  EXPECT_THAT(with_ids, ContainsRegex("\n6464[-0-9a-f]+ +web +web +1G +1 +in use\n"));
  EXPECT_THAT(with_ids, ContainsRegex("\n6b6b[-0-9a-f]+ +- +old +3M +2 +leftover disk\n"));
  EXPECT_EQ(render_text(r, inv, any_width), with_ids) << "scripts get the wide format";
  const auto disks = nlohmann::json::parse(render_json(r, &inv))["result"]["disks"];
  EXPECT_EQ(disks[0]["name"], "data");
  EXPECT_EQ(disks[1]["copies"], nlohmann::json::parse(R"([{"node":1,"state":"sync"}])"));
  EXPECT_EQ(disks[2]["copies"], nlohmann::json::parse(R"([{"node":2,"state":"set aside"}])"));
  EXPECT_EQ(
      nlohmann::json::parse(render_json(run("disk list --node 2", node), &inv))["result"]["disks"]
          .size(),
      1u);
  const auto first =
      nlohmann::json::parse(render_json(run("disk list --limit 1", node), &inv))["result"];
  EXPECT_EQ(first["disks"][0]["name"], "data");
  EXPECT_EQ(first["truncated"], true);
  const auto next = "disk list --after " + first["next"].get<std::string>();
  const auto rest = nlohmann::json::parse(render_json(run(next, node), &inv))["result"];
  ASSERT_EQ(rest["disks"].size(), 2u);
  EXPECT_EQ(rest["disks"][0]["vm"], "web");
  EXPECT_EQ(rest["disks"][1]["vm"], "old");
  EXPECT_EQ(rest["truncated"], false);
  EXPECT_EQ(rest["next"], "");
}

TEST_F(procedure_test, a_set_aside_replica_is_listed_with_its_disk) {
  const auto r = run("disk list", [](const request& q) {
    pb::Answer a;
    if (query_of(q).has_node_list()) {
      auto& n = *a.mutable_nodes()->add_nodes();
      n.set_id(2);
      n.add_kept()->set_id(std::string(16, 'd'));
      return a;
    }
    add_vm(a, "web");
    auto& d = *a.mutable_vms()->mutable_vms(0)->add_disks();
    d.set_id(std::string(16, 'd'));
    d.add_copies()->set_node(1);
    return a;
  });
  const auto disks = nlohmann::json::parse(render_json(r, &inv))["result"]["disks"];
  ASSERT_EQ(disks.size(), 1u);
  EXPECT_EQ(disks[0]["copies"],
            nlohmann::json::parse(R"([{"node":1,"state":"sync"},{"node":2,"state":"set aside"}])"));
}

TEST_F(procedure_test, disk_list_is_truncated_if_a_node_reaches_the_set_aside_limit) {
  for (const auto listed : {limits::kept_files_max - 1, limits::kept_files_max}) {
    const auto r = run("disk list", [&](const request& q) {
      pb::Answer a;
      if (!query_of(q).has_node_list()) return a;
      auto& n = *a.mutable_nodes()->add_nodes();
      std::string id(16, 'k');
      for (std::size_t i = 0; i < listed; ++i) {
        id.back() = static_cast<char>(i);
        n.add_kept()->set_id(id);
      }
      return a;
    });
    EXPECT_EQ(nlohmann::json::parse(render_json(r, &inv))["result"]["truncated"],
              listed == limits::kept_files_max);
  }
}

TEST_F(procedure_test, an_invalid_node_argument_is_rejected) {
  const auto unused_node = [](const request&) -> pb::Answer {
    throw std::logic_error("unexpected request");
  };
  for (const std::string node : {"\xff", "x", "0", "'\n'", "3\xc3"})
    EXPECT_EQ(run("cluster remove " + node, unused_node).failure.code, errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::cli
