// A fixture that runs a multi-request command against a fake node.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <functional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

inline pb::Query query_of(const request& r) {
  pb::Query q;
  EXPECT_TRUE(q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
  return q;
}

/// Adds a running VM with the label tier=`tier` to the VM list in `a`.
inline void add_vm(pb::Answer& a, const std::string& name, const std::string& tier = "web",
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

/// Drives a CLI task. The test supplies an `answer_fn` that returns the node's answer to each
/// request.
class procedure_test : public testing::Test {
 protected:
  using answer_fn = std::function<pb::Answer(const request&)>;

  /// Runs `line` to completion. A confirmation prompt is answered with `yes` after
  /// `prompt_delay_ms`.
  command_result run(const std::string& line, const answer_fn& answer, bool yes = true,
                     caller who = caller::person) {
    return run(*parse_command(*split_words(line)), answer, yes, who);
  }

  command_result run(invocation command, const answer_fn& answer, bool yes = true,
                     caller who = caller::person) {
    using kind = task::step::kind;
    inv = std::move(command);
    task t(inv, {}, 10'000, who);
    std::deque<std::pair<std::size_t, request>> open;
    std::size_t sent = 0;
    auto s = t.start({++now_ms, 0});
    while (s.what != kind::finish) {
      if (!s.note.empty()) notes.push_back(s.note);
      for (auto& r : s.send) open.emplace_back(sent++, std::move(r));
      most_open = std::max(most_open, open.size());
      if (s.what == kind::ask) {
        questions.push_back(s.question);
        now_ms += prompt_delay_ms;
        s = t.on_confirmation(yes, {++now_ms, 0});
      } else if (s.what == kind::send && !open.empty()) {
        const auto [which, r] = std::move(open.front());
        open.pop_front();
        const auto bytes = answer(r).SerializeAsString();
        s = t.on_reply(std::as_bytes(std::span(bytes)), {++now_ms, 0}, which);
      } else {
        now_ms += s.wait_ms;
        s = t.on_timer({now_ms, 0});
      }
    }
    return std::move(*s.result);
  }

  invocation inv;
  std::vector<std::string> questions;
  std::vector<std::string> notes;
  std::size_t most_open = 0;
  std::uint64_t prompt_delay_ms = 0;
  std::uint64_t now_ms = 1000;
};

}  // namespace blixard::cli
