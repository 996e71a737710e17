// Who may do what, once more: a small model that reads the committed log, shares no code with
// runtime/state, and says what each answer has to be. Throws `failure`.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {
class machine;
}

namespace blixard::sim {

/// How the operation ids of the commands begin that the model judges, beside claims.
inline constexpr std::string_view official = "official ";

class permissions_model {
 public:
  /// A node with data has applied that entry. Whoever is first does so in the order of the log.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// What a client has heard is what the log says.
  void answered(const pb::Answer& answer) const;

 private:
  using roles = std::map<std::string, pb::Role>;  // by tenant
  struct token {
    std::string name;  // empty: an invitation
    std::int64_t ends_ms = 0;
    std::string key{};  // of the host that has claimed it
    std::uint64_t host = 0;
    std::string maker{};
    std::set<std::string> line{};  // its own id, and those of the tokens that it goes with
    std::optional<std::string> first_maker{};  // of that line; nothing: a node
  };
  struct first_time {
    std::optional<std::string> name;  // nothing: nobody said who asked
    std::string answer;
  };

  [[nodiscard]] roles roles_of(const std::string& name) const;
  [[nodiscard]] roles roles_of(const pb::Who& who, const state::machine& m) const;
  [[nodiscard]] bool speaks_for(const pb::Who& who, const roles& has,
                                const std::string& name) const;
  [[nodiscard]] bool may(const pb::Command& c, const roles& has) const;
  [[nodiscard]] bool is_repeat(const pb::Command& c, const pb::Answer& answer);
  void judge(const pb::Command& c, const pb::Answer& answer, const state::machine& m);
  void make_token(const pb::Command& c, const roles& has);
  [[nodiscard]] bool gives_to_a_maker(const pb::Command& c) const;
  void carry_out(const pb::Command& c, const roles& has);
  void claim(const pb::Command& c, const pb::Answer& answer, const state::machine& m);
  void compare_tables(const state::machine& m) const;
  [[noreturn]] void fail(const char* check, const std::string& what) const;

  log_index read_;  // the log, up to here
  std::map<std::string, roles> rows_;
  std::map<std::string, token> tokens_;  // by id
  std::set<std::uint64_t> given_;        // ids of hosts
  std::map<std::pair<std::string, std::uint64_t>, first_time> operations_;
  std::map<log_index, std::string> answers_;  // of the entries that were judged
};

}  // namespace blixard::sim
