// The replicated state machine, which holds VMs, nodes, keys, remembered answers and all other
// tables.
//
//   committed entry ──apply──► the answer for the client, and a list of changes
//
// It is deterministic: it uses no clock, randomness or I/O. Ids and times come from the entry, and
// placement decisions are checked again with the planner's own code. All nodes that have applied
// the same entries have the same digest. An invalid entry gets the same error on every node; no
// entry can crash the process.
//
// One thread owns a machine. The objects that it returns (VMs, inventories, snapshot views) are
// immutable, and any thread may read them.
//
// runtime/state/README.md has a table of what each command does to a VM.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/entry.hpp"
#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/listing.hpp"

namespace blixard::pb {
class Answer;
class ClusterSettings;
class Command;
class DeletedVm;
class Image;
class NamedDisk;
class Node;
class Query;
class Vm;
}  // namespace blixard::pb

namespace blixard::state {

struct host_view;         // host_view.hpp
struct permissions_view;  // permissions_view.hpp
class policy_view;        // policy_view.hpp

/// What one entry has changed, so that callers need not scan the state. For other tables, compare
/// two copies: they are equal if nothing has changed.
struct changes {
  std::vector<vm_id> vms;          // created, changed or removed; no duplicates
  std::vector<std::string> disks;  // keys of the detached disks that were changed
  std::vector<node_id> nodes;      // registered or changed, except in allocation; no duplicates
  bool kv = false;                 // a key was written or deleted
  bool inventory = false;          // the inventory version changed, so pending VMs may fit
  bool summary = false;            // the summary version changed

  friend bool operator==(const changes&, const changes&) = default;
};

/// The outcome of one entry. Reusable: `apply` overwrites it.
struct applied_result {
  applied_result();
  ~applied_result();
  applied_result(applied_result&&) noexcept;
  applied_result& operator=(applied_result&&) noexcept;

  std::unique_ptr<pb::Answer> answer;  // never null; index and term are the entry's
  changes changed;
  bool duplicate = false;  // a repeated (client, seq); `answer` is the remembered one
  /// For an entry of plain puts, the position and encoded answer of each one that was refused.
  /// `answer` is that of the last put.
  std::vector<std::pair<std::size_t, std::string>> refused_puts;
};

/// Receives the next chunk of a snapshot. Returning false stops the writing.
using byte_sink = std::function<bool(std::span<const std::byte>)>;

/// The fields of a snapshot header that are not part of the state machine.
struct snapshot_context {
  blixard::cluster_id cluster;
  conf_state conf;
  /// Omits the certificate authority and secrets, because a backup is stored outside the cluster.
  bool is_backup = false;
  std::vector<std::string> omitted = {};  // set by machine::load(): pb::SavedState.omitted
};

/// Parameters for starting a new cluster from an existing state.
struct recovery {
  cluster_id former;             // the cluster that the state comes from
  node_id member;                // the first member of the new cluster
  bool keeps_directory = false;  // the member keeps its former data directory and whole log
  std::int64_t unix_ms = 0;      // the current time on the member's clock
  bool others_are_off = false;   // the user has confirmed that the other nodes run no VMs
  std::vector<std::string> omitted = {};  // pb::SavedState.omitted
};

/// A consistent view of the machine at one index, taken in O(1). It shares every object with the
/// machine, which clones an object before changing it (cow_tree.hpp). Any thread may write the
/// view. That thread should also release the last copy with dispose(), which frees the objects that
/// only the view still holds, in O(changes since it was taken).
class snapshot_view {
 public:
  struct parts;  // internal
  explicit snapshot_view(std::shared_ptr<parts> p) noexcept : parts_(std::move(p)) {}

  [[nodiscard]] log_index index() const noexcept;
  [[nodiscard]] blixard::term term() const noexcept;
  /// Writes the state as length-delimited pb::SnapshotRecord messages (runtime/state/README.md), in
  /// chunks of about 64 KiB. Equal states give equal bytes. Returns false if the sink stopped it.
  bool write(const snapshot_context& context, const byte_sink& sink) const;
  /// Returns the same bytes as one slice. Precondition: they are less than 4 GiB.
  [[nodiscard]] slice encode(const snapshot_context& context) const;
  /// Releases this view. If it is the last copy, calls `between` after every few dozen freed
  /// objects, so that the caller can pace the work (os/background.hpp).
  void dispose(const std::function<void()>& between);

 private:
  std::shared_ptr<parts> parts_;  // changed only by dispose()
};

class machine {
 public:
  machine();
  ~machine();
  machine(machine&&) noexcept;
  machine& operator=(machine&&) noexcept;

  /// Applies the next entry. Precondition: its index is applied_index() + 1.
  void apply(const entry& e, applied_result& out);
  applied_result apply(const entry& e);

  /// Advances a witness's machine past entries whose data it never received. Preconditions: it has
  /// applied no entry with data, and its applied index is below `index`.
  void skip_to_index(log_index index, blixard::term term) noexcept;

  /// Turns the state into that of a new cluster (recovery.cpp): at a later index, in a later term,
  /// and without the nodes that are not members of it.
  void begin_cluster(const recovery& how);
  /// Returns true if, after a recovery, nodes of the former cluster may still run VMs that this
  /// state has no record of. A NodeDown command for node 0 ends this.
  [[nodiscard]] bool former_nodes_may_run() const;
  /// Returns true if the node has yet to release a floating address (rules/network/services.hpp).
  [[nodiscard]] bool is_releasing_address(node_id node) const;

  /// Index and term of the last entry applied; part of the state.
  [[nodiscard]] log_index applied_index() const noexcept;
  [[nodiscard]] blixard::term applied_term() const noexcept;
  /// Returns the index of the last entry that recorded an event, or 0.
  [[nodiscard]] log_index last_event_index() const noexcept;

  /// Answers a query from the current state, such as kv_get, vm_list, vm_explain, node_show or
  /// digest. The answer's `index` is the applied index. For cluster_status it fills in the summary
  /// and each member's id, address, state and version; the caller adds the Raft fields. Errors:
  /// unsupported for a query without a rule; unavailable for a digest at an index other than 0 or
  /// the applied index.
  void answer(const pb::Query& query, pb::Answer& out) const;
  [[nodiscard]] pb::Answer answer(const pb::Query& query) const;
  /// Answers a query that this node asks for its own use, and so omits nothing.
  [[nodiscard]] pb::Answer answer_own(pb::Query query) const;
  /// Starts a listing of the current state, which builds a long answer in steps (kv_list, vm_list,
  /// node_list, complete and others). Returns null for queries with a short answer.
  [[nodiscard]] std::unique_ptr<listing> list(const pb::Query& query,
                                              const list_options& options = {}) const;

  struct tables;  // internal
  /// Returns the tables, for the read-only functions in runtime/state/rules that controllers call.
  /// Valid until the next entry is applied.
  [[nodiscard]] const tables& contents() const noexcept { return *t_; }
  /// Returns the error if the caller (pb::Query.who) may not run the query, or nullopt. answer()
  /// and list() do not make this check; they only omit objects that the caller may not see. Pass
  /// `needs` for a query that is answered outside the state machine.
  [[nodiscard]] std::optional<error> refusal_of(const pb::Query& query) const;
  [[nodiscard]] std::optional<error> refusal_of(const pb::Query& query,
                                                void (&needs)(const tables&, const pb::Query&,
                                                              permission_check&)) const;
  [[nodiscard]] permissions permissions_of(const pb::Who& who) const;
  /// Returns a copy of the users, tokens and certificate authorities, which any thread may read.
  /// O(1).
  [[nodiscard]] permissions_view for_authenticator() const;
  /// Returns a value that changes whenever users, tokens or certificate authorities change.
  [[nodiscard]] hash128 permissions_stamp() const noexcept;

  /// Returns the current inventory. The pointer stays the same until one of its versions changes.
  [[nodiscard]] std::shared_ptr<const state::inventory> inventory() const;

  /// Returns the VM, or null. The object is immutable; a change to the VM creates a new object.
  [[nodiscard]] std::shared_ptr<const pb::Vm> vm(vm_id id) const;
  [[nodiscard]] std::shared_ptr<const pb::Vm> vm(std::string_view tenant,
                                                 std::string_view name) const;
  /// Returns the VMs assigned to a node, in order of id. O(result).
  [[nodiscard]] std::vector<std::shared_ptr<const pb::Vm>> vms_on(node_id node) const;
  /// Returns at most `max` VMs with an id above `after`, in any phase, in order of id.
  [[nodiscard]] std::vector<std::shared_ptr<const pb::Vm>> vms_after(vm_id after,
                                                                     std::size_t max) const;
  /// Returns at most `max` pending VMs, by descending priority and then by id. Starts after
  /// `after`, or at the beginning if it is null.
  [[nodiscard]] std::vector<std::shared_ptr<const pb::Vm>> pending_vms(const pb::Vm* after,
                                                                       std::size_t max) const;
  /// Returns the detached disk with that key, or null.
  [[nodiscard]] std::shared_ptr<const pb::NamedDisk> disk(const std::string& key) const;
  /// Returns at most `max` detached disks with a key (pb::NamedDisk.key) above `after`, in order.
  [[nodiscard]] std::vector<std::shared_ptr<const pb::NamedDisk>> disks_after(
      const std::string& after, std::size_t max) const;
  /// Like disks_after(), for the VMs in the trash (trash.hpp).
  [[nodiscard]] std::vector<std::shared_ptr<const pb::DeletedVm>> trash_after(
      const std::string& after, std::size_t max) const;
  /// Like disks_after(), for the images and snapshots.
  [[nodiscard]] std::vector<std::shared_ptr<const pb::Image>> images_after(const std::string& after,
                                                                           std::size_t max) const;
  /// As in rules/data/images.hpp.
  [[nodiscard]] bool is_only_source_of_a_disk(const pb::Image& image) const;
  /// Returns the VMs in the trash that have a replica on the node.
  [[nodiscard]] std::vector<std::shared_ptr<const pb::DeletedVm>> trash_on(node_id node) const;
  /// Returns the node as it registered, or null. `allocated` is not set (see inventory()).
  [[nodiscard]] std::shared_ptr<const pb::Node> node(node_id id) const;

  /// Returns a copy of the state that nodes apply to their hosts. Any thread may read it. O(1).
  [[nodiscard]] host_view for_hosts() const;
  /// Returns the policies with their targets and runs. O(1).
  [[nodiscard]] policy_view policies() const noexcept;

  /// Returns the cluster settings, without defaults. Valid until the next entry is applied.
  [[nodiscard]] const pb::ClusterSettings& settings() const;
  /// Returns the maximum number of voters.
  [[nodiscard]] std::uint32_t voters_wanted() const;
  /// The time from a node's last contact until its VMs start elsewhere, and the lease length
  /// derived from it (messages/failover.hpp). 0 means the default, limits::lease_duration.
  [[nodiscard]] std::uint32_t failover_after_seconds() const;
  [[nodiscard]] std::uint32_t usual_lease_seconds() const;
  /// Returns the interval between verifications of a VM's replicas (verify.hpp); 0 means only on
  /// request.
  [[nodiscard]] std::uint32_t verify_every_seconds() const;

  struct sizes {
    std::size_t keys = 0;
    std::size_t vms = 0;
    std::size_t nodes = 0;
    std::size_t sessions = 0;         // remembered clients
    std::size_t session_results = 0;  // remembered answers
    std::uint64_t bytes = 0;          // upper bound on the snapshot size of keys and VMs
    std::size_t events = 0;           // stored events
  };
  [[nodiscard]] sizes size() const noexcept;

  /// The rolling digest of the whole replicated state, 128 bits; O(1).
  [[nodiscard]] hash128 digest() const;
  /// Recomputes the digest from every object, for tests and self-checks. O(state).
  [[nodiscard]] hash128 digest_from_scratch() const;

  /// A consistent view for a snapshot; O(1).
  [[nodiscard]] snapshot_view view() const;

  /// Returns a copy for dry runs, which another thread may own. It costs nothing per VM, and lacks
  /// the keys, sessions and events.
  [[nodiscard]] machine scratch_copy() const;
  /// Applies the command to a scratch copy, and returns the answer that it would get in the
  /// cluster. Does not work for key commands.
  [[nodiscard]] pb::Answer dry_run(const pb::Command& command) &&;
  /// The same for several commands in order; see try_commands().
  [[nodiscard]] pb::Answer dry_run(const std::vector<pb::Command>& commands) &&;

  /// Replaces the whole state by that of a snapshot. On an error the state is unchanged. Errors:
  /// internal (the bytes are damaged or do not match their digest), unsupported (a newer format).
  tl::expected<snapshot_context, error> load(std::span<const std::byte> bytes);

 private:
  std::unique_ptr<tables> t_;
};

/// Declares the permissions that a query requires (required_permissions.hpp).
using query_authorizer = void (&)(const machine::tables&, const pb::Query&, permission_check&);

}  // namespace blixard::state
