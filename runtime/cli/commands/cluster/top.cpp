// Statistics are not part of the replicated state: each node keeps those of its own VMs. `vm top`
// and `node top` therefore list the nodes, query each one through the connected node, and merge the
// answers. A node that does not respond delays the command by two seconds and is reported as
// missing.
#include "runtime/cli/commands/cluster/top.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <utility>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/stats/history.hpp"
#include "runtime/stats/order.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t top_node_timeout_ms = 2000;  // unless the command has its own --timeout
constexpr std::uint32_t stats_history_timeout_ms = 1000;
constexpr std::size_t top_parallel_max = 128;  // a connection allows 256 outstanding requests

constexpr flag_spec sort_by{.name = "--sort",
                            .value = "BY",
                            .help =
                                "sort key, highest first; disk is stored bytes, full is the "
                                "fullest guest file system, io is disk traffic",
                            .kind = completes::choice,
                            // ordered as pb::Top::Order
                            .choices = "cpu|memory|disk|full|io|network|name",
                            .by_default = "cpu"};
constexpr flag_spec once{.name = "--once",
                         .help = "print once instead of refreshing on a terminal",
                         .offered = offered_in::terminals};
constexpr std::array vm_top_flags{
    sort_by,
    flag_spec{.name = "--node", .value = "NODE", .help = "filter by node", .kind = completes::node},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "filter by tenant",
              .kind = completes::name,
              .by_default = "all"},
    limit,
    once,
    stale};
constexpr std::array node_top_flags{sort_by,
                                    flag_spec{.name = "--node",
                                              .value = "NODE",
                                              .help = "show only this node, with its history",
                                              .kind = completes::node},
                                    once, stale};
constexpr std::array stats_arg{arg_spec{.name = "NAME", .kind = completes::vm}};
constexpr std::array stats_flags{tenant, stale};

tl::expected<pb::Top, error> top_options_of(const invocation& i) {
  pb::Top out;
  const auto orders = split_choices(sort_by.choices);
  const auto order = std::ranges::find(orders, i.value("--sort").value_or(orders.front()));
  out.set_order(static_cast<pb::Top::Order>(order - orders.begin()));
  if (const auto text = i.value("--node"))
    if (const auto node = build::node_number(*text); !node)
      return build::at_flag("--node", node.error());
  if (i.spec->group != "vm") return out;
  out.set_tenant(i.value("--tenant").value_or(""));
  if (i.has("--tenant") && !is_dns_label(out.tenant()))
    return build::refuse_value("--tenant", build::quoted(out.tenant()) + " is not a valid name",
                               label_hint(out.tenant()));
  const auto most = build::limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  out.set_limit(*most == 0 ? static_cast<std::uint32_t>(limits::list_max_items) : *most);
  return out;
}

/// Builds a query that `node` answers locally, even without a leader.
request local_query_to(node_id node, pb::Query query, std::uint32_t timeout_ms) {
  query.set_stale(true);
  request_context c;
  c.timeout_ms = timeout_ms;
  auto out = build::make_request(frame_kind::local, query, c);
  out.target = node;
  return out;
}

request top_query(node_id node, const pb::Top& wanted, std::uint32_t timeout_ms) {
  pb::Query query;
  *query.mutable_top() = wanted;
  return local_query_to(node, std::move(query), timeout_ms);
}

build::result top_request(const invocation& i, const request_context& c) {
  return top_options_of(i).map([&](const pb::Top& w) { return top_query({}, w, c.timeout_ms); });
}

build::result stats_request(const invocation& i, const request_context& c) {
  if (auto ok = build::check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  query.mutable_vm_figures()->set_tenant(build::tenant_of(i));
  query.mutable_vm_figures()->set_name(i.args[0]);
  return build::read_request(query, i, c);
}

pb::Query stats_query_for(const std::string& tenant_name, const std::string& name) {
  pb::Query query;
  query.mutable_vm_figures()->set_tenant(tenant_name);
  query.mutable_vm_figures()->set_name(name);
  return query;
}

pb::Query stats_query_for(const pb::Vm& vm) {
  return stats_query_for(vm.spec().tenant(), vm.spec().name());
}

std::vector<std::string> node_list_command(const invocation& i) {
  std::vector<std::string> words{"node", "list"};
  if (i.has("--stale")) words.emplace_back("--stale");
  return words;
}

/// A witness never registers, so it has no incarnation.
bool can_run_vms(const pb::Node& node) {
  return node.state() != pb::NODE_LEFT && node.incarnation() != 0;
}

class top_procedure final : public procedure {
 public:
  explicit top_procedure(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), list_(node_list_command(plan.inv)) {}

  task::step start(task_clock now) override {
    auto wanted = top_options_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    options_ = std::move(*wanted);
    until_ = deadline{now, timeout_ms_};
    return list_.ask(now, timeout_ms_);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (queries_sent_ == 0) return on_page(r, now);
    take(nodes_[which - page_requests_], result_of(r));
    ++replies_received_;
    return query_more_nodes(now);
  }

 private:
  struct member {
    std::uint64_t id = 0;
    std::string name;
  };

  task::step on_page(const reply& r, task_clock now) {
    const bool is_last = list_.take(r);
    ++page_requests_;
    if (!list_.page().ok()) return finish_with(list_.page());
    for (const auto& node : list_.page().answer->nodes().nodes()) add_node(node);
    if (!is_last) return list_.ask(now, until_.left_ms(now));
    if (node_filter_ != 0 && nodes_.empty() && merged_.missing().empty())
      return finish_with(make_error(
          errc::not_found, "there is no node " + std::to_string(node_filter_) + " that runs VMs",
          "see `node list`"));
    return query_more_nodes(now);
  }

  /// Adds a node to the nodes to query.
  void add_node(const pb::Node& node) {
    if (!can_run_vms(node)) return;
    if (node_filter_ != 0 && node.id() != node_filter_) return;
    if (node.state() == pb::NODE_DOWN)
      return add_missing_node({node.id(), node.name()}, errc::unavailable);
    nodes_.push_back({node.id(), node.name()});
  }

  void add_missing_node(const member& node, errc why) {
    auto& missing = *merged_.add_missing();
    missing.set_node(node.id);
    missing.set_name(node.name);
    missing.set_error(static_cast<std::uint32_t>(why));
  }

  void take(const member& node, const command_result& r) {
    if (!r.ok()) return add_missing_node(node, r.failure.code);
    const auto& got = r.answer->top();
    if (got.nodes().empty()) return add_missing_node(node, errc::unsupported);
    auto& host = *merged_.add_nodes() = got.nodes(0);
    host.set_node(node.id);
    host.set_name(node.name);
    merged_.mutable_vms()->MergeFrom(got.vms());
    merged_.set_truncated(merged_.truncated() || got.truncated());
    // Sorting is expensive, so trim only when the list has doubled.
    if (static_cast<std::size_t>(merged_.vms_size()) > 2 * std::size_t{options_.limit()})
      stats::keep_top(merged_, options_.order(), options_.limit());
  }

  task::step query_more_nodes(task_clock now) {
    if (replies_received_ == nodes_.size()) return finish_with(merged_result());
    const auto left_ms = until_.left_ms(now);
    const auto wait_ms = inv_.has("--timeout") ? left_ms : std::min(left_ms, top_node_timeout_ms);
    task::step out{.what = task::step::kind::send};
    while (queries_sent_ < nodes_.size() && queries_sent_ - replies_received_ < top_parallel_max)
      out.send.push_back(top_query(node_id{nodes_[queries_sent_++].id}, options_, wait_ms));
    return out;
  }

  command_result merged_result() {
    stats::keep_top(merged_, options_.order(), options_.limit());
    const auto comes_first = [order = options_.order()](const auto* a, const auto* b) {
      const auto x = stats::weight_of(*a, order);
      const auto y = stats::weight_of(*b, order);
      return x != y ? x > y : natural_less(a->name(), b->name());
    };
    auto& nodes = *merged_.mutable_nodes();
    std::sort(nodes.pointer_begin(), nodes.pointer_end(), comes_first);
    auto& missing = *merged_.mutable_missing();
    std::sort(missing.pointer_begin(), missing.pointer_end(),
              [](const auto* a, const auto* b) { return a->node() < b->node(); });
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_top() = std::move(merged_);
    auto out = list_.page();
    out.answer = std::move(answer);
    return out;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const std::uint64_t node_filter_ = parse_unsigned(inv_.value("--node").value_or("")).value_or(0);
  pb::Top options_;
  deadline until_;
  pages list_;
  std::size_t page_requests_ = 0;  // node list requests, which precede the per-node requests
  std::vector<member> nodes_;      // in the order in which they are queried
  std::size_t queries_sent_ = 0;
  std::size_t replies_received_ = 0;
  pb::TopItems merged_;
};

std::unique_ptr<procedure> make_top(const procedure_plan& plan) {
  return std::make_unique<top_procedure>(plan);
}

/// Runs `vm stats`. If the history has gaps, the VM may have run elsewhere, so the other nodes are
/// asked for their parts. Their errors are ignored.
class vm_stats_procedure final : public procedure {
 public:
  explicit vm_stats_procedure(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), list_(node_list_command(plan.inv)) {}

  task::step start(task_clock now) override {
    until_ = deadline{now, timeout_ms_};
    return send_one(stats_request(inv_, {.timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    if (joined_) return open_queries_ == 0 ? on_nodes(r, now) : on_part(result_of(r), now);
    auto got = result_of(r);
    if (got.ok() && has_gaps(got.answer->figures())) {
      joined_ = std::make_shared<pb::Answer>(*got.answer);
      result_ = std::move(got);
      result_.answer = joined_;
      return list_.ask(now, std::min(until_.left_ms(now), stats_history_timeout_ms));
    }
    return finish_with(std::move(got));
  }

 private:
  static bool has_gaps(const pb::VmFigures& vm) {
    return std::ranges::none_of(vm.figures(), [](const pb::Figure& one) {
      return one.has_day() && std::ranges::all_of(one.day().values(), stats::is_known);
    });
  }

  task::step on_nodes(const reply& r, task_clock now) {
    (void)list_.take(r);
    if (!list_.page().ok()) return finish_with(result_);
    const auto& vm = joined_->figures();
    const auto wait_ms = std::min(until_.left_ms(now), stats_history_timeout_ms);
    task::step out{.what = task::step::kind::send};
    for (const auto& node : list_.page().answer->nodes().nodes())
      if (can_run_vms(node) && node.state() != pb::NODE_DOWN && node.id() != vm.node() &&
          out.send.size() < top_parallel_max)
        out.send.push_back(
            local_query_to(node_id{node.id()}, stats_query_for(vm.tenant(), vm.name()), wait_ms));
    open_queries_ = out.send.size();
    return open_queries_ == 0 ? finish_with(result_) : out;
  }

  task::step on_part(const command_result& part, task_clock now) {
    if (part.ok())
      stats::fill_gaps(*joined_->mutable_figures()->mutable_figures(),
                       part.answer->figures().figures(), now.wall_ms);
    return --open_queries_ == 0 ? finish_with(result_) : task::step{.what = task::step::kind::send};
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  deadline until_;
  pages list_;
  command_result result_;
  std::shared_ptr<pb::Answer> joined_;  // the answer in result_, while its gaps are being filled
  std::size_t open_queries_ = 0;
};

std::unique_ptr<procedure> make_vm_stats(const procedure_plan& plan) {
  return std::make_unique<vm_stats_procedure>(plan);
}

/// Shows the VM even if the query for its statistics fails.
class vm_show_with_stats final : public procedure {
 public:
  explicit vm_show_with_stats(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    until_ = deadline{now, timeout_ms_};
    request_context c;
    c.timeout_ms = timeout_ms_;
    return send_one(build::vm_show(inv_, c));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (which != 0) return finish_with(with_stats(result_of(r)));
    vm_result_ = result_of(r);
    if (!vm_result_.ok() || vm_result_.answer->vm().node() == 0) return finish_with(vm_result_);
    const auto& vm = vm_result_.answer->vm();
    return send_one(local_query_to(node_id{vm.node()}, stats_query_for(vm),
                                   std::min(until_.left_ms(now), stats_history_timeout_ms)));
  }

 private:
  command_result with_stats(const command_result& r) {
    if (!r.ok()) return vm_result_;
    auto answer = std::make_shared<pb::Answer>(*vm_result_.answer);
    *answer->mutable_vm()->mutable_figures() = r.answer->figures();
    vm_result_.answer = std::move(answer);
    return vm_result_;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  deadline until_;
  command_result vm_result_;
};

}  // namespace

command_spec vm_top_command() {
  return {"vm",
          "top",
          no_args,
          vm_top_flags,
          "show the resource usage of running VMs, busiest first",
          "vm top --sort memory",
          contract::read("VmTop"),
          action::request,
          top_request,
          make_top};
}

command_spec vm_stats_command() {
  return {"vm",
          "stats",
          stats_arg,
          stats_flags,
          "show a VM's resource usage over the last hour and day",
          "vm stats web",
          contract::read("VmFigures"),
          action::request,
          stats_request,
          make_vm_stats};
}

command_spec node_top_command() {
  return {"node",
          "top",
          no_args,
          node_top_flags,
          "show the resource usage of the nodes, busiest first",
          "node top",
          contract::read("NodeTop"),
          action::request,
          top_request,
          make_top};
}

std::unique_ptr<procedure> make_vm_show_with_stats(const procedure_plan& plan) {
  const bool is_text = plan.who == caller::person && plan.inv.value("-o") != "json";
  return is_text ? std::make_unique<vm_show_with_stats>(plan) : nullptr;
}

invocation adapt_to_output(output to, invocation inv) {
  if (to.json && !inv.has("-o")) inv.flags["-o"] = {"json"};
  const bool is_watched = to.terminal && inv.value("-o") != "json";
  if (is_watched && inv.spec->steps == make_migration && !inv.has("--no-wait"))
    inv.flags["--until-done"] = {""};
  // A script may have been started from a terminal, and --cold asks for the restart.
  if (inv.spec->steps == make_migration && (!is_watched || inv.has("--cold")))
    inv.flags["--yes"] = {""};
  const bool refreshes = is_watched && inv.spec->steps == make_top && !inv.has("--once") &&
                         top_options_of(inv).has_value();
  if (!refreshes) return inv;
  std::vector<std::string> words{"watch", std::string{inv.spec->group}, "top"};
  for (const auto& [flag, values] : inv.flags) {
    words.push_back(flag);
    if (flag != stale.name) words.push_back(values.back());
  }
  return parse_command(words).value_or(std::move(inv));
}

}  // namespace blixard::cli
