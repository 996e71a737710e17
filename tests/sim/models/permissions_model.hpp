// An independent implementation of the permission rules. It reads the committed log, shares no code
// with runtime/state, and checks each answer. Throws `failure` on a violation.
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

/// The client id prefix of the commands that the model checks. It also checks host claims.
inline constexpr std::string_view official = "official ";

class permissions_model {
 public:
  /// Called when a node with data has applied an entry. First calls for an index come in log order.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);
  /// Checks that the answer a client received matches the log.
  void answered(const pb::Answer& answer) const;

 private:
  using roles = std::map<std::string, pb::Role>;  // by tenant
  struct token {
    std::string name;  // empty for a join token
    std::int64_t ends_ms = 0;
    std::string key{};  // the key of the host that has claimed it
    std::uint64_t host = 0;
    std::string creator{};
    // its own id and those of its parents; revoking any of them revokes it
    std::set<std::string> lineage{};
    // who created the first token of `lineage` that has this name; nullopt for a node
    std::optional<std::string> first_creator{};
  };
  struct first_time {
    std::optional<std::string> name;  // nullopt if the command named no caller
    std::string answer;
  };

  [[nodiscard]] roles roles_of(const std::string& name) const;
  [[nodiscard]] roles roles_of(const pb::Who& who, const state::machine& m) const;
  [[nodiscard]] bool may_act_for(const pb::Who& who, const roles& has,
                                 const std::string& name) const;
  [[nodiscard]] bool may(const pb::Command& c, const roles& has) const;
  [[nodiscard]] bool is_repeat(const pb::Command& c, const pb::Answer& answer);
  void check_command(const pb::Command& c, const pb::Answer& answer, const state::machine& m);
  void make_token(const pb::Command& c, const roles& has, bool records_lineage);
  void revoke(const std::set<std::string>& ids, const state::machine& m);
  [[nodiscard]] bool escalates_through_token(const pb::Command& c) const;
  void carry_out(const pb::Command& c, const roles& has, const state::machine& m);
  void remove_user(const pb::AccessSet& set, const state::machine& m);
  void claim(const pb::Command& c, const pb::Answer& answer, const state::machine& m);
  void compare_tables(const state::machine& m) const;
  [[noreturn]] void fail(const char* check, const std::string& what) const;

  log_index read_;  // the last log index that the model has read
  std::map<std::string, roles> rows_;
  std::map<std::string, token> tokens_;  // by id
  std::set<std::uint64_t> given_;        // node ids assigned to hosts
  std::map<std::pair<std::string, std::uint64_t>, first_time> operations_;
  std::map<log_index, std::string> answers_;  // the answers to the checked entries
};

}  // namespace blixard::sim
