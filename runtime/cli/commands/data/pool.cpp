// The `pool` commands, which manage the directories in which nodes store disks.
#include <algorithm>
#include <array>
#include <map>
#include <set>

#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array pool_add_args{arg_spec{.name = "POOL", .kind = completes::name},
                                   arg_spec{.name = "DIR"}};
constexpr std::array pool_arg{
    arg_spec{.name = "POOL", .kind = completes::listed, .choices = "pool"}};
constexpr flag_spec pool_nodes{.name = "--node",
                               .value = "NODE",
                               .help = "only on this node",
                               .kind = completes::node,
                               .repeated = true,
                               .by_default = "all current nodes"};
constexpr std::array pool_add_flags{
    pool_nodes,
    flag_spec{
        .name = "--replace",
        .help = "after a lost drive: set the pool up again on --node, and copy its replicas back"}};
constexpr std::array pool_remove_flags{pool_nodes};
constexpr std::array pool_list_flags{flag_spec{.name = "--node",
                                               .value = "NODE",
                                               .help = "list only the pools of this node",
                                               .kind = completes::node},
                                     limit, after, stale};

template <class Message>
checked fill_pool_and_nodes(const invocation& i, Message& to) {
  if (!is_dns_label(i.arg(0)))
    return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
  to.set_name(i.args[0]);
  for (const auto& text : i.values("--node")) {
    const auto node = node_number(text);
    if (!node) return at_flag("--node", node.error());
    to.add_nodes(*node);
  }
  return {};
}

result pool_add(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& add = *command.mutable_pool_add();
  if (auto ok = fill_pool_and_nodes(i, add); !ok) return tl::unexpected(ok.error());
  std::string directory{i.arg(1)};
  if (!directory.starts_with('/'))
    return refuse(build::quoted(directory) + " is not an absolute path",
                  "name the directory as the nodes see it, such as /mnt/ssd");
  while (directory.size() > 1 && directory.ends_with('/')) directory.pop_back();
  add.set_directory(std::move(directory));
  add.set_replace(i.has("--replace"));
  return propose(frame_kind::command, command, c);
}

result pool_remove(const invocation& i, const request_context& c) {
  pb::Command command;
  if (auto ok = fill_pool_and_nodes(i, *command.mutable_pool_remove()); !ok)
    return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result pool_list(const invocation& i, const request_context& c) {
  pb::Query query;
  auto& list = *query.mutable_pool_list();
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  const bool is_first_page = i.value("--after").value_or("").empty();
  const auto from = is_first_page ? 0 : number_flag(i, "--after", {}, 0);
  if (!from) return tl::unexpected(from.error());
  list.set_limit(*most);
  list.set_after(*from);
  if (const auto text = i.value("--node")) {
    const auto node = node_number(*text);
    if (!node) return at_flag("--node", node.error());
    list.set_node(*node);
  }
  return read_request(query, i, c);
}

/// Sends `pool add`, and waits until each of its nodes that is up has set the pool up or failed.
class pool_addition final : public procedure {
 public:
  explicit pool_addition(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_);
    return send_one(pool_add(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!got.ok() || !got.answer->has_pools()) return finish_with(std::move(got));
    const bool is_first = nodes_.empty();
    auto answer = std::make_shared<pb::Answer>(*got.answer);
    answer->mutable_pools()->clear_items();
    bool is_waiting = false;
    for (const auto& item : got.answer->pools().items()) {
      if (is_first) nodes_.insert(item.node());
      if (!nodes_.contains(item.node())) continue;
      *answer->mutable_pools()->add_items() = item;
      if (!item.is_node_up() || is_available(item.pool())) continue;
      if (!item.pool().problem().empty()) return finish_with(failure_on(item));
      is_waiting = true;
    }
    got.answer = std::move(answer);
    if (!is_waiting) return finish_with(std::move(got));
    if (deadline_.passed(now))
      return finish_with(
          make_error(errc::timeout, "not every node has set the pool up yet", "see `pool list`"));
    return {.what = task::step::kind::wait, .wait_ms = poll_ms};
  }

  task::step on_timer(task_clock now) override {
    pb::Query query;
    query.mutable_pool_list()->set_name(inv_.args[0]);
    return send_one(read_request(query, inv_, {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_}));
  }

 private:
  static constexpr std::uint32_t poll_ms = 200;

  [[nodiscard]] error failure_on(const pb::PoolItems::Item& item) const {
    const auto node = inv_.names().of(item.node());
    return make_error(errc::invalid_state,
                      "node " + node + " cannot use the pool: " + item.pool().problem(),
                      item.pool().size_bytes() == 0
                          ? "correct that and add the pool again, or remove it: see `pool list`"
                          : "if its drive is lost, add --replace --node " + node);
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  deadline deadline_;
  std::set<std::uint64_t> nodes_;
};

std::unique_ptr<procedure> make_pool_add(const procedure_plan& plan) {
  if (plan.who == caller::program) return nullptr;
  return std::make_unique<pool_addition>(plan);
}

// ---------------------------------------------------------------- answers

const char* pool_state(const pb::PoolItems::Item& item) {
  if (!item.is_node_up()) return "unknown";
  if (!item.pool().problem().empty()) return "unavailable";
  if (item.pool().size_bytes() == 0 && !item.pool().name().empty()) return "new";
  return item.pool().is_filling() ? "filling" : "ok";
}

/// Returns the lines below the table.
std::string pool_notes(const pb::PoolItems& pools, const invocation& inv) {
  std::map<std::string, std::string> nodes_by_note;
  for (const auto& item : pools.items()) {
    const auto& pool = item.pool();
    const auto add = [&](const std::string& note) {
      auto& nodes = nodes_by_note[printable(note)];
      nodes += (nodes.empty() ? "" : ", ") + inv.names().of(item.node());
    };
    const auto label = "pool '" + shown_pool(pool.name()) + "'";
    if (!pool.problem().empty()) add(label + " is unavailable: " + pool.problem());
    if (!is_available(pool)) continue;
    if (!pool.found().empty())
      add(label + " has disks of a former node or cluster: see `disk recover`");
    if (pool.shares_file_system())
      add(label + " shares its space with / or another pool; is a mount missing?");
    if (inv.spec->verb == "add" && !pool.has_reflinks())
      add(pool.file_system() + " has no reflinks here, so copies take space");
  }
  std::string out;
  for (const auto& [note, nodes] : nodes_by_note) out += "node " + nodes + ": " + note + "\n";
  return out;
}

std::string next_pools_page(const pb::PoolItems& pools) {
  return pools.next() == 0 ? "" : std::to_string(pools.next());
}

std::string pools_text(const pb::PoolItems& pools, const invocation& inv) {
  if (pools.items().empty()) return "no pools\n";
  text_table table({"POOL", "NODE", ">SIZE", ">ALLOCATED", ">USED", "STATE", "DIRECTORY"});
  std::vector<const pb::PoolItems::Item*> rows{pools.items().pointer_begin(),
                                               pools.items().pointer_end()};
  std::ranges::stable_sort(rows, {}, [](const auto* item) { return item->pool().name(); });
  for (const auto* item : rows) {
    const auto& pool = item->pool();
    table.add({shown_pool(pool.name()), inv.names().of(item->node()),
               dash_if(pool.size_bytes() == 0, format_size(pool.size_bytes())),
               format_size(item->allocated_bytes()), format_size(pool.used_bytes()),
               pool_state(*item), dash_if(pool.directory().empty(), printable(pool.directory()))});
  }
  return table.str() + pool_notes(pools, inv) +
         truncation_note(pools.truncated(), next_pools_page(pools));
}

json pool_json(const pb::PoolItems::Item& item) {
  const auto& pool = item.pool();
  return {{"name", shown_pool(pool.name())},
          {"node", item.node()},
          {"directory", pool.directory()},
          {"state", pool_state(item)},
          {"problem", pool.problem()},
          {"size_bytes", pool.size_bytes()},
          {"allocated_bytes", item.allocated_bytes()},
          {"used_bytes", pool.used_bytes()},
          {"file_system", pool.file_system()},
          {"reflinks", pool.has_reflinks()},
          {"found_disks", pool.found_size()}};
}

}  // namespace

const resource& pool_resource() {
  static const resource all{
      .commands = {{"pool", "add", pool_add_args, pool_add_flags,
                    "add a directory on the nodes in which to store disks", "pool add ssd /mnt/ssd",
                    contract::log_entry(harmless, "PoolList"), action::request, pool_add,
                    make_pool_add},
                   {"pool", "list", no_args, pool_list_flags, "list the pools and their usage",
                    "pool list", contract::read("PoolList"), action::request, pool_list},
                   {"pool", "remove", pool_arg, pool_remove_flags,
                    "stop using a pool that has no disks", "pool remove ssd",
                    contract::log_entry(
                        destroys("The pool is removed from the nodes. Its directory stays.")),
                    action::request, pool_remove}},
      .views = {{pb::Answer::kPoolsFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return pools_text(r.answer->pools(), inv);
                 },
                 [](const command_result& r, const invocation*) {
                   const auto& pools = r.answer->pools();
                   return page_json("pools", pools.items(), pool_json, pools.truncated(),
                                    next_pools_page(pools));
                 }}}};
  return all;
}

}  // namespace blixard::cli
