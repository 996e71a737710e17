// Lists that the client assembles itself: `vm list --sort` and `disk list`. The client reads all
// pages from the cluster, and keeps only the first items in the requested order:
//
//   page ─► page ─► ... ─► last page     each item is offered to `first_items`, which discards
//                                        the items that cannot be in the result
//
// The result's `next` cursor holds the sort key of its last item. A request with that cursor as
// --after therefore continues after that item, even if items were added or deleted in between.
#include <algorithm>
#include <charconv>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <tuple>

#include "messages/domain/firmware.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/disk_recover.hpp"
#include "runtime/cli/core/list_parts.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;

/// A page is decoded at once, so it is smaller than an answer can be.
constexpr const char* short_pages = "--limit=1000";

/// Keeps the `capacity` smallest of the items that are offered.
template <class T, class Less>
class first_items {
 public:
  first_items(std::size_t capacity, Less less) : capacity_(capacity), items_(std::move(less)) {}

  void offer(T item) {
    if (items_.size() == capacity_ && !items_.key_comp()(item, *std::prev(items_.end()))) {
      has_more_ = true;
      return;
    }
    items_.insert(std::move(item));
    if (items_.size() <= capacity_) return;
    items_.erase(std::prev(items_.end()));
    has_more_ = true;
  }
  [[nodiscard]] bool more() const noexcept { return has_more_; }
  /// Removes all items and returns them in order.
  [[nodiscard]] std::vector<T> take() {
    std::vector<T> out;
    out.reserve(items_.size());
    while (!items_.empty()) out.push_back(std::move(items_.extract(items_.begin()).value()));
    return out;
  }

 private:
  std::size_t capacity_;
  bool has_more_ = false;
  std::set<T, Less> items_;
};

/// Returns the value of --limit. @pre The command's build function has validated it.
std::size_t limit_of(const invocation& inv) {
  const auto n = parse_unsigned(inv.value("--limit").value_or(""));
  return n ? static_cast<std::size_t>(*n) : items_max;
}

/// Splits a cursor such as "7/default/web" at its slashes. Returns nullopt unless it has exactly
/// `n` parts.
std::optional<std::vector<std::string_view>> split_cursor(std::string_view text, std::size_t n) {
  std::vector<std::string_view> out;
  for (auto slash = text.find('/'); slash != std::string_view::npos; slash = text.find('/')) {
    out.push_back(text.substr(0, slash));
    text.remove_prefix(slash + 1);
  }
  out.push_back(text);
  return out.size() == n ? std::optional(std::move(out)) : std::nullopt;
}

error bad_cursor_error(std::string_view list) {
  return make_error(
      errc::invalid_argument, "--after is not a cursor from " + std::string(list),
      "use the `next` value from the previous output, and keep the other flags the same");
}

// ---------------------------------------------------------------- vm list --sort

/// A VM's sort key: the --sort property, then the tenant and name. Sizes are negated so that the
/// largest come first.
struct vm_sort_key {
  std::int64_t rank = 0;
  std::string tenant;
  std::string name;

  friend bool operator<(const vm_sort_key& a, const vm_sort_key& b) {
    if (a.rank != b.rank) return a.rank < b.rank;
    return a.tenant != b.tenant ? a.tenant < b.tenant : natural_less(a.name, b.name);
  }
};

std::int64_t rank_of(const pb::Vm& vm, std::string_view by) {
  if (by == "node") return static_cast<std::int64_t>(vm.node());
  if (by == "phase") return vm.phase();
  if (by == "created") return static_cast<std::int64_t>(vm.created_index());
  if (by == "vcpus") return -std::int64_t{vm.spec().vcpus()};
  if (by == "memory") return -static_cast<std::int64_t>(vm.spec().memory_bytes());
  return 0;
}

std::string list_cursor_text(const vm_sort_key& s) {
  return std::to_string(s.rank) + "/" + s.tenant + "/" + s.name;
}

std::optional<vm_sort_key> sort_key_of_text(std::string_view text) {
  const auto parts = split_cursor(text, 3);
  if (!parts) return std::nullopt;
  vm_sort_key out{.tenant = std::string{(*parts)[1]}, .name = std::string{(*parts)[2]}};
  const auto* end = (*parts)[0].data() + (*parts)[0].size();
  const auto read = std::from_chars((*parts)[0].data(), end, out.rank);
  return read.ec == std::errc{} && read.ptr == end ? std::optional(out) : std::nullopt;
}

/// Returns the plain `vm list` command, without the flags that the client handles: --sort, --after
/// and --limit.
std::vector<std::string> unsorted_list_command(const invocation& inv) {
  std::vector<std::string> out{"vm", "list", short_pages};
  for (const auto& [flag, values] : inv.flags) {
    const bool asked = flag == "--label" || flag == "--node" || flag == "--phase" ||
                       flag == "--tenant" || flag == "--stale";
    if (!asked) continue;
    for (const auto& v : values) out.push_back(flag == "--stale" ? flag : flag + "=" + v);
  }
  return out;
}

class sorted_list final : public procedure {
 public:
  explicit sorted_list(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        sort_by_(*plan.inv.value("--sort")),
        after_(plan.inv.value("--after").value_or("")),
        vm_pages_(unsorted_list_command(plan.inv)),
        selected_(limit_of(plan.inv), {}) {}

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_, inv_);
    if (const auto checked = inv_.spec->build(inv_, {}); !checked)
      return finish_with(checked.error());
    if (!after_.empty()) {
      cursor_ = sort_key_of_text(after_);
      if (!cursor_) return finish_with(bad_cursor_error("vm list --sort " + sort_by_));
    }
    return vm_pages_.ask(now, timeout_ms_);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    const bool done = vm_pages_.take(r);
    auto out = vm_pages_.page();
    if (!out.ok()) return finish_with(std::move(out));
    deadline_.on_progress(now);
    for (const auto& vm : out.answer->vms().vms()) offer(vm);
    if (!done) return vm_pages_.ask(now, deadline_.left_ms(now));
    const auto selected = selected_.take();
    pb::Answer rest;
    rest.set_index(out.index.value());
    rest.set_term(out.term.value());
    rest.set_node(out.node.value());
    rest.mutable_vms()->set_truncated(selected_.more());
    if (selected_.more()) rest.mutable_vms()->set_next(list_cursor_text(selected.back().key));
    auto bytes = rest.SerializeAsString();
    for (const auto& vm : selected) bytes += vm.answer;
    return finish_with(result_of_list(std::as_bytes(std::span{bytes}), inv_));
  }

 private:
  struct encoded_vm {
    vm_sort_key key;
    std::string answer;  // with only this VM; concatenated answers decode as one

    friend bool operator<(const encoded_vm& a, const encoded_vm& b) { return a.key < b.key; }
  };

  void offer(const pb::Vm& vm) {
    vm_sort_key key{rank_of(vm, sort_by_), vm.spec().tenant(), vm.spec().name()};
    if (cursor_ && !(*cursor_ < key)) return;
    pb::Answer only;
    *only.mutable_vms()->add_vms() = vm;
    selected_.offer({std::move(key), only.SerializeAsString()});
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const std::string sort_by_;
  const std::string after_;
  std::optional<vm_sort_key> cursor_;  // parsed from after_
  deadline deadline_;
  pages vm_pages_;
  first_items<encoded_vm, std::less<>> selected_;
};

// ---------------------------------------------------------------- disk list

/// Sorts disks before leftover files, and each of these groups by tenant and VM name.
struct disk_less {
  static auto key_of(const disk_row& d) { return std::tie(d.is_leftover, d.tenant, d.vm, d.id); }
  bool operator()(const disk_row& a, const disk_row& b) const { return key_of(a) < key_of(b); }
};

std::string list_cursor_text(const disk_row& d) {
  return std::string(d.is_leftover ? "kept/" : "used/") + d.tenant + "/" + d.vm + "/" + d.id;
}

std::optional<disk_row> disk_of_cursor(std::string_view text) {
  const auto parts = split_cursor(text, 4);
  if (!parts || ((*parts)[0] != "kept" && (*parts)[0] != "used")) return std::nullopt;
  return disk_row{.id = std::string((*parts)[3]),
                  .vm = std::string((*parts)[2]),
                  .tenant = std::string((*parts)[1]),
                  .is_leftover = (*parts)[0] == "kept"};
}

/// Builds `disk list` from three lists: the nodes (leftover files), the VMs (their disks), and the
/// detached disks.
class disk_list final : public procedure {
 public:
  explicit disk_list(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        nodes_({"node", "list"}),
        vms_({"vm", "list", short_pages}),
        selected_(limit_of(plan.inv), {}) {}

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_, inv_);
    if (const auto checked = inv_.spec->build(inv_, {}); !checked)
      return finish_with(checked.error());
    if (const auto after = inv_.value("--after"); after && !after->empty()) {
      cursor_ = disk_of_cursor(*after);
      if (!cursor_) return finish_with(bad_cursor_error("disk list"));
    }
    if (!inv_.has("--detached")) return nodes_.ask(now, timeout_ms_);
    stage_ = stage::detached;
    return detached_.ask(inv_, now, timeout_ms_);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    if (stage_ == stage::detached) return on_detached(r, now);
    auto& asked = stage_ == stage::vms ? vms_ : nodes_;
    const bool done = asked.take(r);
    if (!asked.page().ok()) return finish_with(asked.page());
    deadline_.on_progress(now);
    const auto& answer = *asked.page().answer;
    for (const auto& node : answer.nodes().nodes()) add_leftovers(node);
    for (const auto& vm : answer.vms().vms()) offer_disks(vm);
    if (!done) return asked.ask(now, deadline_.left_ms(now));
    if (std::exchange(stage_, stage_ == stage::nodes ? stage::vms : stage::detached) ==
        stage::nodes)
      return vms_.ask(now, deadline_.left_ms(now));
    return detached_.ask(inv_, now, deadline_.left_ms(now));
  }

 private:
  enum class stage : std::uint8_t { nodes, vms, detached };

  task::step on_detached(const reply& r, task_clock now) {
    const bool done = detached_.take(r);
    if (!detached_.page().ok()) return finish_with(detached_.page());
    for (const auto& d : detached_.page().answer->disks().items()) offer_disk(shown_disk(d));
    if (!done) return detached_.ask(inv_, now, deadline_.left_ms(now));
    for (const auto& [id, row] : leftovers_) offer(row);
    return finish_with(final_result());
  }

  void add_leftovers(const pb::Node& node) {
    if (node.state() == pb::NODE_LEFT) return;  // its files have left the cluster with it
    found_.add(node);
    leftovers_truncated_ = leftovers_truncated_ || has_more_leftovers(node);
    for (const auto& k : node.kept()) {
      auto& row = leftovers_[uuid_text(k.id())];
      if (row.replicas.empty())
        row = {.id = uuid_text(k.id()),
               .vm = k.vm(),
               .tenant = k.tenant(),
               .bytes = k.bytes(),
               .disk = k.disk(),
               .is_leftover = true};
      row.replicas.push_back({.node = node.id(), .state = "set aside"});  // released name
    }
  }

  void offer_disks(const pb::Vm& vm) {
    // Firmware disks are hidden, unless one has leftover files that the user may want to delete.
    for (const auto& d : vm.disks())
      if (!is_firmware(d) || leftovers_.contains(uuid_text(d.id()))) offer_disk(shown_disk(d, vm));
  }

  /// Offers a disk, merged with any leftover replicas of it.
  void offer_disk(disk_row row) {
    found_.mark_as_known(row);
    if (const auto old = leftovers_.extract(row.id)) {
      const auto known = row.replicas;
      std::ranges::copy_if(
          old.mapped().replicas, std::back_inserter(row.replicas), [&](const auto& c) {
            return std::ranges::find(known, c.node, &disk_row::replica::node) == known.end();
          });
    }
    offer(row);
  }

  void offer(const disk_row& row) {
    const auto is_on_node = [&](const auto& c) { return c.node == node_; };
    if (node_ != 0 && std::ranges::none_of(row.replicas, is_on_node)) return;
    if (inv_.has("--tenant") && tenant_or_default(row.tenant) != inv_.value("--tenant")) return;
    if (!cursor_ || disk_less{}(*cursor_, row)) selected_.offer(row);
  }

  command_result final_result() {
    auto items = std::make_shared<disk_items>();
    items->rows = selected_.take();
    if (!cursor_ && !inv_.has("--tenant")) items->found = found_.rows();
    items->truncated = selected_.more() || leftovers_truncated_;
    if (selected_.more()) items->next = list_cursor_text(items->rows.back());
    auto out = inv_.has("--detached") ? detached_.page() : vms_.page();
    out.disks = std::move(items);
    return out;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const std::uint64_t node_ = parse_unsigned(inv_.value("--node").value_or("")).value_or(0);
  std::optional<disk_row> cursor_;  // parsed from --after
  deadline deadline_;
  pages nodes_;
  pages vms_;
  detached_disks detached_;
  stage stage_ = stage::nodes;
  // Leftover files by id that match no disk seen so far.
  std::map<std::string, disk_row, std::less<>> leftovers_;
  found_files found_;
  bool leftovers_truncated_ = false;  // A node has more leftover files than it lists.
  first_items<disk_row, disk_less> selected_;
};

}  // namespace

std::unique_ptr<procedure> make_sorted_list(const procedure_plan& plan) {
  return plan.inv.has("--sort") ? std::make_unique<sorted_list>(plan) : nullptr;
}

std::unique_ptr<procedure> make_disk_list(const procedure_plan& plan) {
  return std::make_unique<disk_list>(plan);
}

}  // namespace blixard::cli
