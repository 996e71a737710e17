// Simulated clients that read and write keys and record the results. Each client runs one operation
// at a time, sends it to the node that it assumes is the leader, and retries with the same
// operation id. If a client gives up, the outcome is unknown, unless every attempt was definitely
// rejected. Two puts in three are plain: they have no operation id, so that the leader packs them
// and answers them at the commit. Those are retried only after a definite rejection.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/sim/linear.hpp"
#include "tests/sim/site.hpp"

namespace blixard::sim {

class clients {
 public:
  struct action {  // what the world must do on the client's behalf
    bool send = false;
    node_id to;
    client_request request;
    std::uint64_t wake_at = 0;  // when to call on_time() next; 0 means never
  };

  clients(std::uint64_t seed, std::uint32_t count, std::uint64_t ops, std::uint64_t nodes);

  /// Handles a client's timer: starts the next operation or retries the current one.
  action on_time(std::uint32_t client, std::uint64_t now);
  /// Handles a reply. Returns true if the client is ready for another on_time() call.
  bool on_reply(const client_reply& r, std::uint64_t now);
  /// Stops starting new operations. Those in progress may finish.
  void stop() noexcept { left_ = 0; }
  [[nodiscard]] bool done() const noexcept;
  /// Abandons the operations in progress, whose outcome is then unknown.
  void close();
  /// Records a read of a key's final value. A `value` of 0 means that the key does not exist.
  void final_read(std::uint64_t key, std::uint64_t value, std::uint64_t now);

  struct new_cluster {
    node_id home;                       // a node of the new cluster
    log_index kept;                     // the former cluster's log survives up to this index
    std::vector<std::uint64_t> values;  // by key; 0 if the key does not exist
  };
  /// Switches the clients to a recovered cluster and discards their history. Call close() first.
  void switch_cluster(const new_cluster& now, std::uint64_t at);
  /// A client's last answered write, encoded as the client would retry it.
  struct answered_write {
    slice command;
    log_index index;
  };
  [[nodiscard]] std::vector<answered_write> last_writes() const;

  [[nodiscard]] std::uint64_t keys() const noexcept { return keys_; }
  [[nodiscard]] static std::string key_name(std::uint64_t key) { return "k" + std::to_string(key); }
  [[nodiscard]] const std::map<std::uint64_t, std::vector<operation>>& history() const noexcept {
    return history_;
  }
  struct acknowledged_write {
    log_index index;
    blixard::term term;
  };
  [[nodiscard]] const std::vector<acknowledged_write>& acknowledged() const noexcept {
    return acknowledged_;
  }
  [[nodiscard]] std::uint64_t answered() const noexcept { return answered_; }

 private:
  struct client_state {
    operation op;
    std::uint64_t key = 0;
    std::uint64_t seq = 0;
    std::uint64_t attempt = 0;
    std::uint64_t attempts = 0;  // attempts of the current operation
    bool is_plain = false;
    bool busy = false;
    bool open = false;          // an attempt is in progress
    bool may_have_run = false;  // an attempt ended with an unknown outcome
    node_id guess;
    std::uint64_t retry_at = 0;
  };

  void start(client_state& c, std::uint64_t now);
  void finish(client_state& c, std::uint64_t now, op_result result, std::uint64_t value);
  void check_version(std::uint64_t value, std::uint64_t version);
  void give_up(client_state& c);
  [[nodiscard]] client_request encode(std::uint32_t client, const client_state& c) const;

  dice dice_;
  std::uint64_t left_;
  std::uint64_t nodes_;
  std::uint64_t keys_;
  std::uint64_t next_value_ = 0;
  std::uint64_t answered_ = 0;
  std::vector<client_state> clients_;
  struct remembered {
    client_state what;
    log_index index;  // log index of the answer; 0 if there is none
  };
  std::vector<remembered> last_;     // by client
  node_id home_;                     // the node that clients prefer after a recovery; 0 if none
  std::vector<std::uint64_t> seen_;  // by key: a recently read or written value, for cas
  std::map<std::uint64_t, std::vector<operation>> history_;
  std::vector<acknowledged_write> acknowledged_;
  std::map<std::uint64_t, std::uint64_t> versions_;  // by value, which is written only once
};

}  // namespace blixard::sim
