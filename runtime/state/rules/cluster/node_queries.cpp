#include "runtime/state/rules/cluster/node_queries.hpp"

#include <algorithm>
#include <charconv>

#include "messages/domain/labels.hpp"
#include "messages/domain/node_name.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

class node_listing final : public chunked_listing {
 public:
  node_listing(const node_tree& nodes, pb::NodeList q, const list_options& options)
      : chunked_listing(pb::Answer::kNodesFieldNumber, page_size_for(q.limit())),
        nodes_(nodes),
        q_(std::move(q)),
        observer_(options.observer),
        caller_(options.caller_permissions),
        from_(q_.after() + (q_.after() != 0 ? 1 : 0)) {}

  bool proceed() override {
    begin_step();
    bool more = false;
    if (from_ == 0 && q_.after() != 0) return false;  // `after` was the highest possible id
    nodes_.for_each_from(node_id{from_}, [&](const node_usage& n) {
      if (may_visit()) return add(n);
      from_ = n.id.value();
      more = true;
      return false;
    });
    return more;
  }

 private:
  bool add(const node_usage& n) {
    if (!satisfies(n.info->labels(), q_.labels())) return true;
    if (q_.names() && !is_custom_node_name(n.id.value(), n.info->name())) return true;
    show_node(n);
    const auto bytes = shown_.ByteSizeLong();
    if (!has_capacity(bytes)) {
      out().add_varint(pb::NodeItems::kTruncatedFieldNumber, 1);
      out().add_varint(pb::NodeItems::kNextFieldNumber, last_);
      return false;
    }
    shown_.SerializeWithCachedSizesToArray(add_item(bytes));
    last_ = n.id.value();
    return true;
  }

  void show_node(const node_usage& n) {
    if (q_.names()) {
      shown_.set_id(n.id.value());
      shown_.set_name(n.info->name());
      shown_.set_removed(n.info->removed());
      return;
    }
    write_node(n, shown_);
    redact_files(caller_, shown_);
    append_problems_to_reason(shown_);
    const auto what = condition_of(*n.info, observer_ ? observer_(n.id) : node_observation{});
    shown_.set_condition(std::string{to_string(what)});
  }

  const node_tree nodes_;
  const pb::NodeList q_;
  const node_observer observer_;
  const permissions caller_;
  std::uint64_t from_;
  std::uint64_t last_ = 0;
  pb::Node shown_;  // reused for each item
};

/// Completes node ids and names. A numeric prefix matches ids: 3, then 30 to 39, then 300 to 399,
/// and so on. Any other prefix matches user-assigned node names.
class node_names final : public name_listing {
 public:
  node_names(const node_tree& nodes, const std::string& prefix)
      : name_listing(prefix), nodes_(nodes) {}

  bool proceed() override {
    std::uint64_t low = 0;
    const auto* end = prefix_.data() + prefix_.size();
    const auto read = std::from_chars(prefix_.data(), end, low);
    if (prefix_.empty())
      offer_from(0, UINT64_MAX);
    else if (read.ec == std::errc{} && read.ptr == end && low != 0 && prefix_.front() != '0')
      for (std::uint64_t many = 1;; many *= 10) {
        if (!offer_from(low, low + std::min(many - 1, UINT64_MAX - low)) || low > UINT64_MAX / 10)
          break;
        low *= 10;
      }
    else
      offer_named();
    return false;
  }

 private:
  void offer_named() {
    nodes_.for_each_from(node_id{0}, [&](const node_usage& n) {
      const auto& name = n.info->name();
      return n.info->removed() || !is_custom_node_name(n.id.value(), name) ||
             !name.starts_with(prefix_) || offer(name);
    });
  }
  /// Offers the ids in the range, up to the completion limit. Returns false if the limit is reached
  /// or there are no nodes above the range.
  bool offer_from(std::uint64_t first, std::uint64_t last) {
    bool more = false;
    nodes_.for_each_from(node_id{first}, [&](const node_usage& n) {
      more = true;
      if (n.id.value() > last) return false;
      more = offer(to_string(n.id));
      return more;
    });
    return more;
  }

  const node_tree nodes_;
};

}  // namespace

void query_node(const machine::tables& t, const pb::NodeRef& q, const permissions& caller,
                pb::Answer& out) {
  const auto* n = t.vms_and_nodes.inventory().find(node_id{q.id()});
  if (n == nullptr)
    return refuse(out, errc::not_found, "there is no node " + std::to_string(q.id()),
                  "see `node list`");
  auto& shown = *out.mutable_nodes()->add_nodes();
  write_node(*n, shown);
  redact_files(caller, shown);
  // Replicas do not count as leftover files. The node also omits them once it has caught up.
  const auto is_replica = [&](const pb::KeptFiles& files) {
    const auto vm = t.vms_and_nodes.owner_of(files.id());
    if (vm) return replica_on(*vm, n->id) != nullptr;
    const auto* detached = t.vms_and_nodes.detached_disk_of(files.id());
    return detached != nullptr &&
           std::ranges::any_of(detached->disk().copies(),
                               [&](const auto& copy) { return copy.node() == n->id.value(); });
  };
  auto& kept = *shown.mutable_kept();
  kept.erase(std::remove_if(kept.begin(), kept.end(), is_replica), kept.end());
}

std::unique_ptr<listing> list_nodes(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<node_listing>(t.vms_and_nodes.inventory().nodes, query.node_list(),
                                        options);
}

std::unique_ptr<listing> complete_nodes(const machine::tables& t, const std::string& prefix,
                                        const permissions& /*caller*/) {
  return std::make_unique<node_names>(t.vms_and_nodes.inventory().nodes, prefix);
}

}  // namespace blixard::state
