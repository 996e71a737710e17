// Claims about commands that are several requests: several VMs, lists of many pages, questions.
#include "runtime/cli/core/procedure.hpp"

#include <gmock/gmock.h>

#include <functional>
#include <nlohmann/json.hpp>
#include <stdexcept>

#include "messages/schema/cluster.pb.h"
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
pb::Query query_of(const request& r) {
  pb::Query q;
  EXPECT_TRUE(q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
  return q;
}

void add_vm(pb::Answer& a, const std::string& name, const std::string& tier = "web",
            std::uint64_t node = 1) {
  auto& vm = *a.mutable_vms()->add_vms();
  vm.mutable_spec()->set_name(name);
  vm.mutable_spec()->set_tenant("default");
  auto& label = *vm.mutable_spec()->add_labels();
  label.set_key("tier");
  label.set_value(tier);
  vm.set_node(node);
  vm.set_phase(pb::PHASE_RUNNING);
}

/// Refuses "gone", does the rest.
pb::Answer obey(const request& r) {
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

TEST_F(procedure_test, each_of_several_vms_is_tried_and_the_first_failure_is_that_of_all) {
  const auto r = run("vm stop a gone b a", obey);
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

TEST_F(procedure_test, a_single_name_is_answered_as_ever) {
  const auto r = run("vm stop a", obey);
  EXPECT_FALSE(r.each);
  EXPECT_EQ(nlohmann::json::parse(render_json(r, &inv))["result"]["name"], "a");
}

TEST_F(procedure_test, no_more_than_32_commands_are_under_way) {
  std::string line = "vm stop";
  for (int i = 0; i < 100; ++i) line += " v" + std::to_string(i);
  EXPECT_EQ(run(line, obey).each->size(), 100u);
  EXPECT_EQ(most_open, 32u);
}

TEST_F(procedure_test, a_label_stands_for_the_vms_that_have_it_also_where_the_leader_ignores_it) {
  std::vector<std::string> stopped;
  const auto r = run("vm stop --label tier=web", [&](const request& q) {
    if (q.kind == frame_kind::query) {
      pb::Answer a;  // of the first release: all VMs, whatever was asked
      EXPECT_EQ(query_of(q).vm_list().tenant(), "default");
      add_vm(a, "a");
      add_vm(a, "precious", "db");
      add_vm(a, "b");
      return a;
    }
    stopped.push_back(action_of(q).name());
    return obey(q);
  });
  EXPECT_TRUE(r.ok());
  EXPECT_EQ(stopped, (std::vector<std::string>{"a", "b"}));
  EXPECT_TRUE(questions.empty()) << "only a deletion is asked for";
}

TEST_F(procedure_test, a_label_reaches_beyond_the_first_page) {
  const auto r = run("vm start --label tier", [&](const request& q) {
    if (q.kind != frame_kind::query) return obey(q);
    pb::Answer a;
    const bool first = query_of(q).vm_list().after().empty();
    add_vm(a, first ? "a" : "b");
    a.mutable_vms()->set_truncated(first);
    if (first) a.mutable_vms()->set_next("default/a");
    return a;
  });
  EXPECT_EQ(r.each->size(), 2u);
}

TEST_F(procedure_test, where_not_all_vms_can_be_seen_none_is_touched) {
  const auto r = run("vm delete --label tier --yes", [&](const request& q) {
    EXPECT_EQ(q.kind, frame_kind::query);
    pb::Answer a;
    add_vm(a, "a");
    a.mutable_vms()->set_truncated(true);  // and nobody says how to go on
    return a;
  });
  EXPECT_EQ(r.failure.code, errc::too_large);
}

TEST_F(procedure_test, several_vms_are_deleted_when_somebody_says_yes) {
  EXPECT_EQ(run("vm delete a b", obey, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Delete a, b, with their disks?"));
  EXPECT_TRUE(run("vm delete a b", obey, true).ok());
  questions.clear();
  EXPECT_TRUE(run("vm delete a b --yes", obey, false).ok());
  EXPECT_TRUE(run("vm delete a", obey, false).ok()) << "one that was named";
  EXPECT_TRUE(run("vm delete a b", obey, false, caller::program).ok());
  EXPECT_TRUE(questions.empty());
}

TEST_F(procedure_test, a_person_is_asked_before_all_vms_with_a_label_are_deleted) {
  const auto node = [&](const request& q) {
    pb::Answer a;
    EXPECT_EQ(q.kind, frame_kind::query) << "nothing is deleted";
    add_vm(a, "a");
    return a;
  };
  EXPECT_EQ(run("vm delete --label tier", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Delete a, with its disk?"));
}

TEST_F(procedure_test, a_person_is_asked_before_a_disk_is_deleted_with_its_vm) {
  const auto node = [&](const request& q) {
    pb::Answer list;
    add_vm(list, "db");
    pb::Answer a;
    *a.mutable_vm() = list.vms().vms(0);
    if (q.kind == frame_kind::query) a.mutable_vm()->add_disks()->set_bytes(1);
    return a;
  };
  EXPECT_EQ(run("vm delete db", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Delete db, with its disk?"));
  EXPECT_EQ(run("vm delete db --keep-disk", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(1), HasSubstr("Delete db, and keep its disk?"));
  const auto r = run("vm delete db", node, true);
  EXPECT_TRUE(r.ok());
  EXPECT_EQ(r.each, nullptr) << "answered as ever";
  EXPECT_EQ(r.answer->vm().spec().name(), "db");
  questions.clear();
  EXPECT_TRUE(run("vm delete db --yes", node, false).ok());
  EXPECT_TRUE(run("vm delete db", node, false, caller::program).ok());
  EXPECT_TRUE(questions.empty());
}

TEST_F(procedure_test, a_person_hears_which_disks_stay_when_their_vm_is_deleted) {
  std::uint32_t level = 2;
  bool has_own = true;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::local) {
      a.mutable_status()->set_level(level);
      return a;
    }
    pb::Answer list;
    add_vm(list, "db");
    *a.mutable_vm() = list.vms().vms(0);
    if (has_own) a.mutable_vm()->add_disks()->set_bytes(1);
    a.mutable_vm()->add_disks()->set_name("payroll");
    return a;
  };
  EXPECT_EQ(run("vm delete db", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(0), HasSubstr("Delete db, with its disk? Kept: disk payroll"));
  has_own = false;
  EXPECT_TRUE(run("vm delete db", node, false).ok()) << "nothing is lost";
  EXPECT_EQ(questions.size(), 1U);
  level = 1;  // a member has the program of the release before, which deletes it
  EXPECT_EQ(run("vm delete db", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(questions.at(1), ::testing::EndsWith("Delete db, with its disk?"));
}

TEST_F(procedure_test, the_time_that_a_person_takes_to_answer_is_not_the_commands) {
  thinks_ms = 3'600'000;
  std::string line = "vm delete";
  for (int i = 0; i < 100; ++i) line += " v" + std::to_string(i);
  EXPECT_TRUE(run(line, obey).ok());
  std::uint32_t left_ms = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::admin) left_ms = q.timeout_ms;
    if (q.kind == frame_kind::query) add_vm(a, "here", "web", 3);
    return a;
  };
  EXPECT_TRUE(run("cluster remove 3", node).ok());
  EXPECT_EQ(left_ms, 10'000u);
}

TEST_F(procedure_test, names_and_labels_exclude_each_other) {
  const auto nobody = [](const request&) -> pb::Answer { throw std::logic_error("asked"); };
  EXPECT_EQ(run("vm stop a --label x", nobody).failure.code, errc::invalid_argument);
}

TEST_F(procedure_test, a_vm_is_paused_when_it_stands_still_and_a_program_hears_at_once) {
  int looks = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    a.set_index(q.kind == frame_kind::command ? 7 : 9);
    a.mutable_vm()->mutable_spec()->set_name("web");
    a.mutable_vm()->set_phase(q.kind == frame_kind::query && ++looks == 3 ? pb::PHASE_PAUSED
                                                                          : pb::PHASE_RUNNING);
    return a;
  };
  const auto r = run("vm pause web", node);
  EXPECT_EQ(phase_of(r), "paused");
  EXPECT_EQ(r.index, log_index{7}) << "that of the command";
  EXPECT_EQ(looks, 3);
  looks = 0;
  EXPECT_EQ(phase_of(run("vm pause web", node, true, caller::program)), "running");
  EXPECT_EQ(looks, 0);
}

TEST_F(procedure_test, a_pause_that_does_not_come_ends_in_time) {
  const auto r = run("vm pause web --timeout 2", [](const request&) {
    pb::Answer a;
    a.mutable_vm()->set_phase(pb::PHASE_RUNNING);
    return a;
  });
  EXPECT_EQ(r.failure.code, errc::timeout);
  EXPECT_EQ(r.failure.message, "web is not paused after 2s, it is running");
  EXPECT_LE(now_ms, 3100u);
}

TEST_F(procedure_test, a_sorted_list_has_all_pages_in_that_order) {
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

/// A node that has 110,000 VMs, told by 10,000; the later its name, the more memory a VM has.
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

TEST_F(procedure_test, a_sorted_list_begins_with_the_first_of_all_vms_and_goes_on_behind_them) {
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

TEST_F(procedure_test, what_a_sorted_list_does_not_understand_is_refused_before_anybody_is_asked) {
  const auto nobody = [](const request&) -> pb::Answer { throw std::logic_error("asked"); };
  for (const std::string line :
       {"vm list --sort node --after default/web", "vm list --sort node --limit x",
        "vm list --sort node --after x/default/web", "disk list --after web",
        "disk list --after a/b/c/d", "disk list --limit 0"})
    EXPECT_EQ(run(line, nobody).failure.code, errc::invalid_argument) << line;
}

TEST_F(procedure_test, more_vms_than_somebody_can_oversee_are_not_told_apart_by_a_label) {
  const auto r = run("vm stop --label !x", many_vms);
  EXPECT_EQ(r.failure.code, errc::too_large);
  EXPECT_EQ(r.failure.message, "more than 100000 VMs have these labels");
}

TEST_F(procedure_test, disks_are_those_of_vms_of_none_and_what_nodes_have_set_aside) {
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
  EXPECT_THAT(text, ContainsRegex("\ndata +- +- +- +no VM's\n"));
  EXPECT_THAT(text, ContainsRegex("\nweb +web +1G +1 +in use\n"));
  EXPECT_THAT(text, ContainsRegex("\n6b6b[-0-9a-f]+ +old +3M +2 +disk set aside\n"));
  EXPECT_THAT(text, HasSubstr("'disk delete DISK'")) << "the column that has the id";
  const auto with_ids = render_text(run("disk list --wide", node), inv);
  EXPECT_THAT(with_ids, HasSubstr("'disk delete ID'"));
  EXPECT_THAT(with_ids, ContainsRegex("\n6464[-0-9a-f]+ +web +web +1G +1 +in use\n"));
  EXPECT_THAT(with_ids, ContainsRegex("\n6b6b[-0-9a-f]+ +- +old +3M +2 +disk set aside\n"));
  EXPECT_EQ(render_text(r, inv, any_width), with_ids) << "for scripts";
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

TEST_F(procedure_test, a_copy_that_was_set_aside_of_a_disk_in_use_is_one_of_its_copies) {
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

TEST_F(procedure_test, a_list_says_when_a_node_has_set_aside_more_than_it_lists) {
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

TEST_F(procedure_test, a_drain_says_what_stays_and_does_not_wait_for_it) {
  int others = 0;
  int drained = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      ++drained;
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_cluster_status()) {
      for (int id = 1; id <= 1 + others; ++id) {
        auto& m = *a.mutable_status()->add_members();
        m.set_id(static_cast<std::uint64_t>(id));
        m.set_role(id == 1 ? "leader" : "learner");
        m.set_state("ready");
      }
    } else if (query_of(q).has_vm_list() && drained == 0) {
      add_vm(a, "web");
      add_vm(a, "db", "db", 2);
      auto& db = *a.mutable_vms()->mutable_vms(1);
      db.set_desired(pb::DESIRED_STOPPED);  // no copy moves then
      for (const std::uint64_t id : {1, 2}) {
        if (db.disks().empty()) db.add_disks();
        db.mutable_disks(0)->add_copies()->set_node(id);
      }
    }
    return a;
  };
  EXPECT_THAT(run("node drain 1", node).failure.message,
              AllOf(HasSubstr("web cannot leave node 1: no other node is available"),
                    HasSubstr("copies of disks of db cannot leave")));
  others = 1;
  EXPECT_THAT(run("node drain 1", node).failure.message, Not(HasSubstr("web")));
  EXPECT_EQ(drained, 0);
  EXPECT_TRUE(run("node drain 1 --leave", node).ok());
  EXPECT_EQ(drained, 1);
  EXPECT_THAT(notes.back(), HasSubstr("copies of disks of db"));
}

TEST_F(procedure_test, a_drain_waits_for_the_vm_that_tests_a_backup) {
  int looks = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_vm_list() && ++looks <= 3) {
      add_vm(a, "backup-test-7");
      a.mutable_vms()->mutable_vms(0)->mutable_test()->set_of("db");
    }
    return a;
  };
  EXPECT_TRUE(run("node drain 1", node).ok());
  EXPECT_EQ(looks, 4);
}

/// A node with `web` on it, of three; whether another one could take it is said by `fits`.
pb::Answer answer_of_drained(const request& q, bool fits) {
  pb::Answer a;
  if (q.kind == frame_kind::command) {
    a.mutable_nodes()->add_nodes()->set_id(1);
  } else if (query_of(q).has_cluster_status()) {
    for (const std::uint64_t id : {1, 2, 3}) {
      auto& m = *a.mutable_status()->add_members();
      m.set_id(id);
      m.set_role("follower");
      m.set_state("ready");
    }
  } else if (query_of(q).has_vm_list()) {
    add_vm(a, "web");
  } else if (query_of(q).has_node_show()) {
    a.mutable_nodes()->add_nodes()->set_name("as it is now");
  } else if (query_of(q).has_vm_explain()) {
    EXPECT_TRUE(query_of(q).vm_explain().elsewhere());
    auto& d = *a.mutable_decision();
    d.set_node(1);
    auto& full = *d.add_rejected();
    full.set_node(2);
    full.add_reasons("needs 2 GiB memory, 1 GiB of 8 GiB free");
    if (fits) d.add_candidates()->set_node(3);
  }
  return a;
}

TEST_F(procedure_test, a_drain_names_first_what_no_other_node_has_room_for) {
  int drained = 0;
  const auto r = run("node drain 1", [&](const request& q) {
    if (q.kind == frame_kind::command) ++drained;
    return answer_of_drained(q, false);
  });
  EXPECT_EQ(r.failure.message,
            "no other node can take web (node 2 needs 2 GiB memory, 1 GiB of 8 GiB free)");
  EXPECT_EQ(drained, 0);
}

TEST_F(procedure_test, a_drain_ends_when_what_is_left_has_lost_its_room) {
  bool drains = false;
  const auto node = [&](const request& q) {
    drains = drains || q.kind == frame_kind::command;
    return answer_of_drained(q, !drains);
  };
  const auto r = run("node drain 1", node);
  EXPECT_EQ(r.failure.code, errc::unplaceable);
  EXPECT_THAT(r.failure.message, HasSubstr("no other node can take web"));
  EXPECT_THAT(notes, testing::ElementsAre("still on node 1: web"));
  drains = false;
  EXPECT_TRUE(run("node drain 1 --leave", node).ok());
}

/// `web` is on node 3 once node 1 drains. `change` is told the number of the look since then.
auto moving_web(int& looks, auto change) {
  looks = 0;
  return [&looks, change, drains = false](const request& q) mutable {
    drains = drains || q.kind == frame_kind::command;
    auto a = answer_of_drained(q, true);
    if (!a.has_vms()) return a;
    auto& web = *a.mutable_vms()->mutable_vms(0);
    if (drains) web.set_node(3);
    change(web, drains ? ++looks : 0);
    return a;
  };
}

TEST_F(procedure_test, a_drain_ends_when_what_has_left_runs_elsewhere) {
  int looks = 0;
  const auto starts = [](pb::Vm& web, int look) {
    if (look > 0 && look < 5) web.set_phase(pb::PHASE_STARTING);
  };
  const auto r = run("node drain 1", moving_web(looks, starts));
  ASSERT_TRUE(r.ok());
  EXPECT_EQ(r.answer->nodes().nodes(0).name(), "as it is now");
  EXPECT_EQ(looks, 5);
  EXPECT_EQ(notes.back(), "starting elsewhere: web");
}

TEST_F(procedure_test, a_drain_fails_when_what_ran_keeps_failing_elsewhere) {
  int looks = 0;
  const auto fails_in = [&looks](int first, int last, pb::RestartWhen when = {}) {
    return moving_web(looks, [=](pb::Vm& web, int look) {
      web.mutable_spec()->mutable_restart()->set_when(when);
      if (look < first || look > last) return;
      web.set_phase(pb::PHASE_FAILED);
      web.set_reason("exited with 1");
    });
  };
  const auto r = run("node drain 1", fails_in(1, 1000));
  EXPECT_EQ(r.failure.message, "web does not run on node 3: exited with 1");
  EXPECT_EQ(looks, 31);
  EXPECT_FALSE(run("node drain 1", fails_in(1, 1000, pb::RESTART_NEVER)).ok());
  EXPECT_EQ(looks, 1) << "nothing starts it again";
  EXPECT_TRUE(run("node drain 1", fails_in(1, 5)).ok());
  EXPECT_EQ(looks, 6) << "a restart has helped";
  EXPECT_TRUE(run("node drain 1", fails_in(0, 1000)).ok()) << "it had failed before";
}

TEST_F(procedure_test, a_drain_waits_until_what_boots_its_own_system_has_settled) {
  int looks = 0;  // a second apart
  const auto looks_of = [&](const std::string& line, const char* image, int crash = 1000) {
    const auto boots = [=](pb::Vm& web, int look) {
      web.mutable_spec()->set_image(image);
      web.set_crashes(look < crash ? 2 : 3);
    };
    return run(line, moving_web(looks, boots)).ok() ? looks : -1;
  };
  EXPECT_EQ(looks_of("node drain 1", "debian"), 11);
  EXPECT_EQ(looks_of("node drain 1", "debian", 5), 15) << "it begins anew after a crash";
  EXPECT_EQ(looks_of("node drain 1 --settle 0", "debian"), 1);
  EXPECT_EQ(looks_of("node drain 1 --settle 3s", ""), 4);
  EXPECT_GT(looks_of("node drain 1 --settle 61m", ""), 3600) << "longer than the usual timeout";
  EXPECT_EQ(looks_of("node drain 1 --settle soon", ""), -1);
}

TEST_F(procedure_test, a_drain_says_that_a_suspended_vm_has_to_be_resumed) {
  int looks = 0;
  const auto sleeps = [](pb::Vm& web, int /*look*/) {
    web.mutable_suspension()->set_step(pb::Suspension::SAVED);
  };
  EXPECT_EQ(run("node drain 1", moving_web(looks, sleeps)).failure.message,
            "web cannot leave node 1 while suspended: `vm resume NAME` first");
}

TEST_F(procedure_test, a_drain_waits_for_the_only_copy_of_a_disk_that_no_vm_has) {
  enum class takes : std::uint8_t { all, none };
  auto others = takes::all;
  int ready = 2;
  int looks = 0;  // since it drains
  bool drains = false;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      drains = true;
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_cluster_status()) {
      for (int id = 1; id <= ready; ++id) {
        auto& m = *a.mutable_status()->add_members();
        m.set_id(static_cast<std::uint64_t>(id));
        m.set_role(id == 1 ? "leader" : "learner");
        m.set_state("ready");
      }
    } else if (query_of(q).has_disk_list()) {
      if (drains) ++looks;
      auto& disk = *a.mutable_disks()->add_items()->mutable_disk();
      disk.set_name("data");
      disk.add_copies()->set_node(1);
      if (others == takes::none || looks < 2) return a;
      auto& copy = *disk.add_copies();
      copy.set_node(2);
      copy.set_state(looks < 20 ? pb::Disk::COPY_REWRITTEN : pb::Disk::COPY_IN_SYNC);
    }
    return a;
  };
  const auto drain = [&](const std::string& line) {
    looks = 0;
    drains = false;
    return run(line, node);
  };
  for (const char* line : {"node drain 1", "node drain 1 --leave"}) {
    EXPECT_TRUE(drain(line).ok()) << line;
    EXPECT_EQ(looks, 20) << line;
  }
  EXPECT_THAT(notes, testing::Contains("still on node 1: disk data"));
  others = takes::none;
  EXPECT_EQ(drain("node drain 1").failure.message, "no other node can have a copy of disk data");
  EXPECT_TRUE(drain("node drain 1 --leave").ok());
  ready = 1;
  EXPECT_THAT(drain("node drain 1").failure.message,
              HasSubstr("disk data cannot leave node 1: no other node is available"));
  EXPECT_FALSE(drains);
}

TEST_F(procedure_test, before_a_node_is_removed_a_person_hears_who_runs_there) {
  int removed = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::admin) {
      ++removed;
      a.mutable_joined();
      return a;
    }
    add_vm(a, "here", "web", 3);
    add_vm(a, "elsewhere", "web", 1);  // a leader of the first release tells of all nodes
    return a;
  };
  EXPECT_EQ(run("cluster remove 3", node, false).failure.code, errc::cancelled);
  EXPECT_EQ(removed, 0);
  EXPECT_THAT(notes, testing::ElementsAre("node 3 still runs here"));
  EXPECT_TRUE(run("cluster remove 3", node, true).ok());
  EXPECT_TRUE(run("cluster remove 3 --yes", node, false).ok());
  EXPECT_TRUE(run("cluster remove 3", node, false, caller::program).ok());
  EXPECT_EQ(removed, 3);
}

TEST_F(procedure_test, before_a_node_is_removed_a_person_hears_whose_disks_are_there) {
  const auto node = [](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::admin) return a;
    add_vm(a, "web", "web", 3);
    add_vm(a, "stopped", "web", 3);
    a.mutable_vms()->mutable_vms(1)->set_phase(pb::PHASE_STOPPED);
    add_vm(a, "elsewhere", "web", 1);
    for (auto& vm : *a.mutable_vms()->mutable_vms())
      if (vm.spec().name() != "web") vm.add_disks()->add_copies()->set_node(3);
    return a;
  };
  EXPECT_EQ(run("cluster remove 3", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(notes,
              testing::ElementsAre("node 3 still runs web, and has disks of stopped, elsewhere"));
}

TEST_F(procedure_test, before_a_node_is_removed_a_person_hears_whose_memory_is_there) {
  const auto node = [](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::admin) return a;
    add_vm(a, "db", "db", 3);
    a.mutable_vms()->mutable_vms(0)->set_phase(pb::PHASE_STOPPED);
    a.mutable_vms()->mutable_vms(0)->mutable_suspension()->set_step(pb::Suspension::SAVED);
    return a;
  };
  EXPECT_EQ(run("cluster remove 3", node, false).failure.code, errc::cancelled);
  EXPECT_THAT(notes,
              testing::ElementsAre("node 3 has the saved memory of db, which is lost with it"));
}

TEST_F(procedure_test, a_node_that_is_none_is_refused_whatever_its_bytes) {
  const auto nobody = [](const request&) -> pb::Answer { throw std::logic_error("asked"); };
  for (const std::string node : {"\xff", "x", "0", "'\n'", "3\xc3"})
    EXPECT_EQ(run("cluster remove " + node, nobody).failure.code, errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::cli
