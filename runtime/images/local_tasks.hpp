// A node's jobs as tasks of the cluster (runtime/state/rules/cluster/tasks.hpp): what the node says
// of them, and what it hears. Pure: the simulator runs it, too.
//
//   begin ─► TaskBegin, again until it is answered ─► an id ─► TaskSay: each tenth ─► TaskSay:
//   ended
//                                                       └─ learn: cancelled, or gone ─► `stop`
//
// A beginning has an operation id, so that it is carried out once however often it is said. What is
// said later names the task, and may come twice. The work itself waits for none of it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::images {

/// Whether the same request may work in a moment. A cluster that has just begun does not know yet
/// that all its members know the request.
[[nodiscard]] bool may_work_later(errc code) noexcept;

class local_tasks {
 public:
  /// Of which the cluster has not heard the end yet. More work is no task.
  static constexpr std::size_t open_max = 64;

  struct timing {
    std::uint64_t answer_ns = 6'000'000'000;  // then it is said again
    std::uint64_t pause_ns = 1'000'000'000;   // after a failure, and between two words of progress
    std::uint64_t slow_ns = 5'000'000'000;    // so often where no tenth is done
  };
  /// What the cluster makes of some work.
  struct standing {
    bool is_known = true;  // false: its beginning is not answered yet
    std::uint64_t id = 0;  // 0: it is no task
    std::optional<error> stop;
  };
  struct word {
    std::uint64_t number = 0;
    pb::Command command;
  };

  /// `drawn`: no other process has that number.
  local_tasks(node_id self, std::uint64_t drawn, timing times);

  /// Returns its number here; 0: there are too many. `what`: as pb::TaskBegin has it.
  [[nodiscard]] std::uint64_t begin(pb::Task what, const pb::Who& who);
  void progress(std::uint64_t number, const pb::Task::Progress& now);
  /// errc::ok: it is done. The first end counts.
  void end(std::uint64_t number, const error& how);
  /// Nobody asks for its standing any more. @pre It has ended.
  void forget(std::uint64_t number);
  [[nodiscard]] standing standing_of(std::uint64_t number) const;

  /// What is to be proposed now. `incarnation`: as which this node has registered.
  [[nodiscard]] std::vector<word> due(std::uint64_t incarnation, std::uint64_t now_ns);
  void answered(const word& said, const pb::Answer& answer, std::uint64_t now_ns);
  /// Somebody works for a task, and has to hear when it is cancelled.
  [[nodiscard]] bool is_curious() const;
  /// All jobs of this node, as a state has them at that index.
  void learn(log_index at, const pb::TaskItems& rows);

 private:
  struct work {
    pb::Task what;  // with its progress by now
    pb::Who who;
    standing stands{.is_known = false, .id = 0, .stop = {}};
    std::optional<pb::Command> beginning;  // that may have been carried out
    pb::Task::Progress said;
    std::uint64_t said_ns = 0;
    std::uint64_t not_before_ns = 0;
    std::optional<error> end;
    bool is_over = false;  // the cluster has no row of it, and will have none
    bool is_forgotten = false;
  };

  [[nodiscard]] std::optional<pb::Command> next_word(work& w, std::uint64_t incarnation,
                                                     std::uint64_t now_ns);
  [[nodiscard]] bool has_updates(const work& w, std::uint64_t now_ns) const;
  static void take_beginning(work& w, const pb::Answer& answer);

  const node_id self_;
  const std::string client_;  // of operation ids
  const timing times_;
  std::uint64_t last_number_ = 0;
  std::uint64_t last_seq_ = 0;
  std::map<std::uint64_t, work> all_;  // by number
};

}  // namespace blixard::images
