// `vm search`: scans all VMs, counts them by state, and returns one window of the sorted matches.
// The web UI shows its VM list with it, so the size of the answer does not grow with the cluster.
#include <algorithm>
#include <array>
#include <map>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/ssh_keys.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/rules/vm/vm_lists.hpp"

namespace blixard::state {
namespace {

/// A state is a phase, or one of two special cases of a phase. The most urgent comes first.
constexpr auto searched_states = std::to_array<std::string_view>(
    {"failed", "unhealthy", "pending", "scheduled", "starting", "stopping", "deleting", "running",
     "paused", "suspended", "stopped"});

constexpr std::string_view degraded_term = "degraded";
constexpr std::string_view unhealthy_in_json = "unwell";  // released name
constexpr std::string_view with_disk_term = "has:disk";
constexpr std::string_view node_id_prefix = "node:";
constexpr std::string_view tenant_prefix = "tenant:";

std::size_t index_of_state(std::string_view name) {
  return static_cast<std::size_t>(std::ranges::find(searched_states, name) -
                                  searched_states.begin());
}

bool is_shown_as_unhealthy(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_RUNNING && vm.health() == pb::HEALTH_UNWELL;
}

std::string_view searched_state_of(const pb::Vm& vm) {
  if (is_suspended(vm)) return "suspended";
  return is_shown_as_unhealthy(vm) ? "unhealthy" : describe::phase_name(vm.phase());
}

bool has_outdated_replica(const pb::Vm& vm) {
  return std::ranges::any_of(vm.disks(), [](const pb::Disk& disk) {
    return std::ranges::count(disk.copies(), pb::Disk::COPY_OUT, &pb::Disk::Copy::state) != 0;
  });
}

bool has_data_disk(const pb::Vm& vm) {
  return std::ranges::any_of(vm.disks(), [](const pb::Disk& disk) { return !is_firmware(disk); });
}

void make_lower_case(std::string& text) {
  for (char& c : text)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
}

/// Decides whether a VM matches all terms of a search.
class vm_matcher {
 public:
  vm_matcher(const pb::VmSearch& q, const inventory& nodes) {
    if (q.terms().empty() && q.order() != pb::VmSearch::BY_NODE) return;
    nodes.nodes.for_each([&](const node_usage& n) {
      auto& name = node_names_[n.id.value()] = n.info->name();
      make_lower_case(name);
    });
    for (auto term : q.terms()) {
      make_lower_case(term);
      add(term == unhealthy_in_json ? "unhealthy" : term);
    }
  }

  [[nodiscard]] bool matches(const pb::Vm& vm, std::string_view state, bool is_degraded) {
    const auto is_own = [&](const std::string& term) {
      return term == state || term == node_name(vm) || (is_degraded && term == degraded_term) ||
             (term == with_disk_term && has_data_disk(vm)) ||
             (term.starts_with(tenant_prefix) &&
              term.substr(tenant_prefix.size()) == vm.spec().tenant()) ||
             (term.starts_with(node_id_prefix) &&
              term.substr(node_id_prefix.size()) == std::to_string(vm.node()));
    };
    if (!std::ranges::all_of(exact_terms_, is_own)) return false;
    if (text_terms_.empty()) return true;
    describe(vm, state);
    return std::ranges::all_of(text_terms_, [&](const std::string& term) {
      return text_.find(term) != std::string::npos;
    });
  }

  [[nodiscard]] std::string_view node_name(const pb::Vm& vm) const {
    const auto found = node_names_.find(vm.node());
    return found == node_names_.end() ? std::string_view{} : found->second;
  }

 private:
  /// The full name of a state or a node, and KEY=VALUE, do not match longer ones.
  void add(const std::string& term) {
    const auto equals = term.find('=');
    searches_keys_ = searches_keys_ || term.find('@') != std::string::npos;
    const bool names_node =
        std::ranges::any_of(node_names_, [&](const auto& node) { return node.second == term; });
    if (names_node || term == degraded_term || term == with_disk_term ||
        term.starts_with(node_id_prefix) || term.starts_with(tenant_prefix) ||
        index_of_state(term) < searched_states.size())
      exact_terms_.push_back(term);
    else if (equals != std::string::npos && equals != 0 && equals + 1 != term.size())
      text_terms_.push_back(" " + term + " ");
    else
      text_terms_.push_back(term);
  }

  /// Writes everything that a term can match to `text_`, with spaces around each item.
  void describe(const pb::Vm& vm, std::string_view state) {
    const auto& spec = vm.spec();
    text_ = " ";
    const auto append = [&](std::string_view item, char end = ' ') {
      text_ += item;
      text_ += end;
    };
    if (spec.tenant() != default_tenant) append(spec.tenant(), '/');
    append(spec.name());
    append(state);
    append(node_name(vm));
    for (const auto& label : spec.labels()) {
      append(label.key(), '=');
      append(label.value());
    }
    for (const auto& nic : vm.nics()) {
      append(nic.address());
      append(nic.address6());
    }
    for (const auto& address : vm.reported_addresses()) append(address);
    if (searches_keys_)
      for (const auto& key : spec.first_boot().ssh_keys()) append(comment_of_ssh_key(key));
    make_lower_case(text_);
  }

  std::map<std::uint64_t, std::string> node_names_;
  std::vector<std::string> exact_terms_, text_terms_;
  std::string text_;
  bool searches_keys_ = false;  // by comments such as eve@laptop
};

struct search_match {
  std::int64_t rank = 0;
  std::string_view node;  // only when sorting by node
  std::string_view tenant, name;
  const pb::Vm* vm = nullptr;

  friend bool operator<(const search_match& a, const search_match& b) {
    if (a.rank != b.rank) return a.rank < b.rank;
    if (a.node != b.node) return natural_less(a.node, b.node);
    return a.tenant != b.tenant ? a.tenant < b.tenant : natural_less(a.name, b.name);
  }
};

class search_listing final : public chunked_listing {
 public:
  search_listing(const fleet& all, const pb::VmSearch& q, const list_options& options)
      : chunked_listing(pb::Answer::kVmsFieldNumber, page_size_for(q.limit())),
        vms_(all.vms()),
        presenter_(all, options),
        sees_all_(options.caller_permissions.sees("*")),
        matcher_(q, all.inventory()),
        q_(q),
        window_end_(q.offset() + page_size_for(q.limit())),
        next_(q.offset()) {}

  bool proceed() override {
    begin_step();
    if (is_scanning_) {
      is_scanning_ = scan();
      if (!is_scanning_) std::sort_heap(first_.begin(), first_.end(), order{q_.reverse()});
      return true;
    }
    for (; next_ < first_.size(); ++next_) {
      if (!may_visit()) return true;
      const auto encoded = presenter_.encode(presenter_.shown(*first_[next_].vm));
      if (!has_capacity(encoded.size())) break;
      std::ranges::copy(encoded, add_item(encoded.size()));
    }
    add_counts();
    return false;
  }

 private:
  struct order {
    bool is_reversed;
    bool operator()(const search_match& a, const search_match& b) const {
      return is_reversed ? b < a : a < b;
    }
  };

  /// Returns true if VMs remain. The order of ids is close to the order in memory, which makes the
  /// scan faster than one by name.
  bool scan() {
    bool more = false;
    vms_.for_each_from(next_id_, [&](const vm_item& item) {
      next_id_ = item.id;
      more = !may_visit();
      if (!more && (sees_all_ || presenter_.is_visible(*item.vm))) visit(*item.vm);
      return !more;
    });
    return more;
  }

  void visit(const pb::Vm& stored) {
    const auto& vm = presenter_.shown(stored);
    const auto state = searched_state_of(vm);
    const bool is_degraded = has_outdated_replica(vm);
    ++counts_by_state_.at(index_of_state(state));
    degraded_ += is_degraded ? 1 : 0;
    if (!matcher_.matches(vm, state, is_degraded)) return;
    ++matching_;
    const auto node = q_.order() == pb::VmSearch::BY_NODE ? matcher_.node_name(vm) : "";
    offer({rank_of(vm, state), node, stored.spec().tenant(), stored.spec().name(), &stored});
  }

  [[nodiscard]] std::int64_t rank_of(const pb::Vm& vm, std::string_view state) const {
    switch (q_.order()) {
      case pb::VmSearch::BY_STATE:
        return static_cast<std::int64_t>(index_of_state(state));
      case pb::VmSearch::BY_SIZE:  // by memory, and then by the at most 1,024 vCPUs
        return static_cast<std::int64_t>(vm.spec().memory_bytes() * 2048 + vm.spec().vcpus());
      case pb::VmSearch::BY_SINCE:
        return -(is_shown_as_unhealthy(vm) ? vm.health_ms() : vm.phase_ms());
      default:
        return 0;
    }
  }

  /// Keeps the matches up to the end of the window, as a heap with the last one on top.
  void offer(const search_match& match) {
    const order less{q_.reverse()};
    if (first_.size() == window_end_) {
      if (!less(match, first_.front())) return;
      std::pop_heap(first_.begin(), first_.end(), less);
      first_.pop_back();
    }
    first_.push_back(match);
    std::push_heap(first_.begin(), first_.end(), less);
  }

  void add_counts() {
    pb::VmCounts counts;
    counts.set_matching(matching_);
    counts.set_degraded(degraded_);
    for (std::size_t i = 0; i < searched_states.size(); ++i) {
      if (counts_by_state_.at(i) == 0) continue;
      auto& one = *counts.add_states();
      one.set_state(std::string{searched_states.at(i)});
      one.set_count(counts_by_state_.at(i));
    }
    if (next_ < matching_) out().add_varint(pb::VmItems::kTruncatedFieldNumber, 1);
    out().add(pb::VmItems::kCountsFieldNumber, counts.SerializeAsString());
  }

  const vm_tree vms_;  // keeps the VMs of the matches alive
  vm_presenter presenter_;
  const bool sees_all_;  // saves reading each VM's tenant from memory
  vm_matcher matcher_;
  const pb::VmSearch q_;
  const std::size_t window_end_;
  bool is_scanning_ = true;
  vm_id next_id_;  // where the scan continues
  std::vector<search_match> first_;
  std::size_t next_;  // the index in first_ of the next VM of the answer
  // The last element counts the phases of a newer version.
  std::array<std::uint64_t, searched_states.size() + 1> counts_by_state_{};
  std::uint64_t matching_ = 0;
  std::uint64_t degraded_ = 0;
};

}  // namespace

std::unique_ptr<listing> search_vms(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<search_listing>(t.vms_and_nodes, query.vm_search(), options);
}

}  // namespace blixard::state
