// Opens or creates a node's data directory, and joins the cluster, before the rest of the node
// starts.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "actors/envelopes.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/consensus/raft/types.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/net/routing/peer_keys.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::apps {

/// Why a node cannot start: the exit code and the message for the user.
struct start_error {
  int code = 0;
  std::string message;
};

template <class T>
using start_result = tl::expected<T, start_error>;

/// Explains why the node cannot listen on the address of `setting`: bind, metrics or http.
[[nodiscard]] tl::unexpected<start_error> listen_error(const std::string& setting,
                                                       const error& why);

/// The recovered or newly created durable state, ready for the Raft core and the state machine.
struct node_disk {
  std::unique_ptr<storage::file_system> files;
  std::unique_ptr<storage::store> store;
  cluster_id cluster;  // 0 if the node has not joined yet
  raft::disk_state raft;
  state::machine machine;                              // as of the snapshot
  std::optional<storage::incoming_snapshot> incoming;  // a partly received newer snapshot
  log_index last_index;
  blixard::term last_term;
  std::uint64_t truncated_bytes = 0;
  bool witness = false;  // votes but stores no data
  bool copy = false;     // the directory was copied, and the node has not caught up since
  std::uint64_t repair =
      0;  // Non-zero if the log is damaged and the peers must repair it (raft::config::repair).
};

/// Opens config.data_dir. With --bootstrap, an empty directory becomes a single-node cluster: a
/// snapshot at index 1, term 1, with this node as the only voter.
///
/// A damaged log can be repaired if other members are known. If none are, or if the term and vote
/// are lost, this fails with exit code 10 and leaves the directory unchanged.
[[nodiscard]] start_result<node_disk> open_disk(const node_config& config);

/// Returns 0 if there is none.
[[nodiscard]] std::uint64_t age_of_newest_snapshot_ns(const std::string& data_dir);

/// Returns the members' last known addresses from `peers.json`, which lets a restarted node find
/// its peers. Returns an empty list if the file is missing or damaged.
[[nodiscard]] std::vector<actors::member_address> load_peers(const std::string& data_dir);
/// If `keep_others` is set, `members` is a partial list and the other saved addresses are kept.
void save_peers(const std::string& data_dir, const std::vector<actors::member_address>& members,
                bool keep_others = false);

/// The node's TLS credentials, which it also uses as a client; null without TLS.
using tls_ptr = std::shared_ptr<net::tls_credentials>;

/// The information that a node receives when it is admitted.
struct admission_ticket {
  cluster_id cluster;
  std::vector<actors::member_address> members;
  /// The id is or once was a member. Everything that it acknowledged or voted for, in terms up to
  /// `term`, is lost.
  bool was_member = false;
  blixard::term term;
  routing::peer_keys keys{};
};

/// Saves the members' keys durably. A node uses them to identify its peers until it has the
/// cluster state. A witness never has that state, so it always uses them.
[[nodiscard]] start_result<void> save_keys(const std::string& data_dir,
                                           const admission_ticket& ticket);

/// For a node that returns with an empty disk: durably records that everything it acknowledged or
/// voted for, in terms up to `known`, is lost. The node then runs as if its log were damaged, and
/// counts towards quorums again once its peers have brought it up to date
/// (runtime/consensus/raft/core_repair.cpp).
///
/// Log repair assumes that the disk still holds its vote, but losing the vote is safe here. After
/// the loss, a majority without this node committed its admission in term `known`, so no majority
/// was in a higher term at that time. A candidate that got the lost vote in a higher term still
/// needs a vote from that majority, which rejects every log that lacks the admission.
/// The node adopts `known` as its term, so that no older leader can repair it.
///
/// A removed id starts over in the same way. Members that missed the removal still count its vote,
/// and since an empty log would vote for any candidate, they could elect a leader of an obsolete
/// configuration.
[[nodiscard]] start_result<void> start_over(node_disk& disk, blixard::term known);

/// Asks the node that runs with these settings for its cluster's feature level. Returns nullopt if
/// no answer arrives in a second.
[[nodiscard]] std::optional<std::uint32_t> level_of_cluster(const node_config& config,
                                                            const tls_ptr& tls);

/// Checks --join on a node that is already a member, which may keep the flag. Fails with exit code
/// 6 if the node at that address belongs to a different cluster. No response is not an error.
[[nodiscard]] start_result<void> check_join(const node_config& config, const tls_ptr& tls,
                                            cluster_id own_cluster);

/// For --rejoin: sets the cluster files aside, if the members in `config.join` have a majority
/// without this node and are of its cluster, or of one that was recovered from it.
[[nodiscard]] start_result<void> prepare_to_rejoin(const node_config& config, const tls_ptr& tls);

/// Fails with exit code 3 if --witness is given for a member that has data. Takes no lock and
/// changes nothing.
[[nodiscard]] start_result<void> check_witness(const node_config& config);

/// Returns the error message for a data directory without a cluster, when neither --bootstrap nor
/// --join is given.
[[nodiscard]] std::string no_cluster_message(const node_config& config);
/// Returns the error message for an advertised address that other nodes cannot connect to.
[[nodiscard]] std::string unusable_address_message(const std::string& address);

/// Checks that the other members accept this node's certificate, or that it has none. Fails with
/// exit code 14; passes if no member responds. A normal start skips this check, because switching a
/// cluster to or from TLS requires starting one node first.
[[nodiscard]] start_result<void> check_certificate(const node_config& config, const tls_ptr& tls);

/// Asks the members in `config.join` to admit this node. Retries for up to a minute, because the
/// cluster may also be starting; under systemd it retries indefinitely. `disk` is the id of this
/// node's data directory (pb::Node.disk). Fails with exit code 3 and the last member's error, or
/// immediately with exit code 14 if TLS authentication fails.
[[nodiscard]] start_result<admission_ticket> ask_to_join(const node_config& config,
                                                         const tls_ptr& tls,
                                                         const std::string& advertise,
                                                         std::uint64_t disk);

}  // namespace blixard::apps
