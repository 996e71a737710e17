#include "runtime/cli/commands/cluster/cluster_network.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <set>

#include "messages/paths.hpp"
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
using measured_path = pb::PathItems::Path;

constexpr int matrix_nodes_max = 10;

constexpr std::array path_flags{
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "show the paths from this node in detail",
              .kind = completes::node},
    flag_spec{.name = "--speed", .help = "also measure the speed of its paths; needs --node"},
    flag_spec{.name = "--faults", .help = "list only the paths that have a fault"}};

request path_request(node_id node, bool measures_speed, const request_context& c) {
  pb::Query query;
  query.mutable_path_list()->set_measures_speed(measures_speed);
  auto out = make_request(frame_kind::local, query, c);
  out.target = node;
  return out;
}

result first_path_request(const invocation& i, const request_context& c) {
  if (const auto node = i.value("--node"))
    return node_number(*node).map(
        [&](std::uint64_t id) { return path_request(node_id{id}, i.has("--speed"), c); });
  if (i.has("--speed"))
    return refuse_flag("--speed", "needs --node", "such as `cluster network --node 2 --speed`");
  return path_request({}, false, c);
}

class path_collector final : public procedure {
 public:
  explicit path_collector(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    end_ = {now, timeout_ms_};
    return send_one(first_path_request(inv_, {.client = {}, .timeout_ms = timeout_ms_}));
  }
  task::step on_timer(task_clock /*now*/) override { return send_one(request_to(first_.node)); }
  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (awaited_ == 0) return on_first(std::move(got), now);
    --awaited_;
    if (got.ok()) add(got);
    return ask_others();
  }

 private:
  static constexpr std::size_t awaited_max = 32;
  static constexpr std::uint32_t answer_ms = 3'000;

  [[nodiscard]] request request_to(node_id node) const {
    return path_request(node, false,
                        {.client = {}, .timeout_ms = std::min(timeout_ms_, answer_ms)});
  }

  task::step on_first(command_result got, task_clock now) {
    if (!got.ok()) return finish_with(std::move(got));
    first_ = std::move(got);
    const auto& own = first_.answer->paths();
    if (inv_.has("--speed") && !end_.passed(now) &&
        std::any_of(own.paths().begin(), own.paths().end(),
                    std::mem_fn(&measured_path::is_measuring))) {
      task::step pause;
      pause.what = task::step::kind::wait;
      pause.wait_ms = 200;
      return pause;
    }
    *all_->mutable_paths()->mutable_members() = own.members();
    add(first_);
    for (const auto& p : own.paths())
      if (!inv_.has("--node") && p.verdict() != pb::PATH_UNREACHABLE) to_ask_.emplace(p.to());
    return ask_others();
  }

  void add(const command_result& from) {
    auto& all = *all_->mutable_paths();
    for (auto& member : *all.mutable_members())
      if (member.id() == from.node.value()) member.set_has_answered(true);
    for (const auto& p : from.answer->paths().paths())
      if (!inv_.has("--faults") || p.verdict() != pb::PATH_SOUND) *all.add_paths() = p;
  }

  task::step ask_others() {
    task::step next;
    next.what = task::step::kind::send;
    for (; awaited_ < awaited_max && !to_ask_.empty(); ++awaited_)
      next.send.push_back(request_to(to_ask_.extract(to_ask_.begin()).value()));
    if (awaited_ != 0) return next;
    auto& paths = *all_->mutable_paths()->mutable_paths();
    std::sort(paths.pointer_begin(), paths.pointer_end(), [](const auto* a, const auto* b) {
      return std::tuple{a->is_second(), a->from(), a->to()} <
             std::tuple{b->is_second(), b->from(), b->to()};
    });
    first_.answer = all_;
    return finish_with(first_);
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  deadline end_;
  command_result first_;
  std::shared_ptr<pb::Answer> all_ = std::make_shared<pb::Answer>();
  std::set<node_id> to_ask_;
  std::size_t awaited_ = 0;
};

std::string state_of_path(const measured_path& p) {
  const auto index = static_cast<std::size_t>(p.verdict());
  return std::string{index < path_verdict_names.size() ? path_verdict_names[index] : "unknown"};
}

std::string round_trip_of(const measured_path& p) {
  return p.rtt_us() == 0 ? "-" : format_duration_ns(std::uint64_t{p.rtt_us()} * 1000);
}

std::string path_matrix(const pb::PathItems& all, bool is_second, const node_names& names) {
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::string> cells;
  for (const auto& p : all.paths())
    if (p.is_second() == is_second)
      cells[{p.from(), p.to()}] =
          p.verdict() == pb::PATH_SOUND && p.rtt_us() != 0 ? round_trip_of(p) : state_of_path(p);
  if (cells.empty()) return {};
  std::vector<std::string> titles{"FROM", is_second ? "SECOND ADDRESS" : "ADDRESS"};
  for (const auto& to : all.members()) titles.push_back(">" + names.of(to.id()));
  text_table table(std::move(titles));
  for (const auto& from : all.members()) {
    const auto& address = is_second ? from.second_address() : from.address();
    if (address.empty()) continue;
    std::vector row{names.of(from.id()), printable(address)};
    for (const auto& to : all.members())
      row.push_back(
          cells.try_emplace({from.id(), to.id()}, from.has_answered() || &from == &to ? "-" : "?")
              .first->second);
    table.add(std::move(row));
  }
  return table.str() + "\n";
}

std::string path_rows(const pb::PathItems& all, bool has_sound_ones, const node_names& names) {
  text_table table(
      {"FROM", "TO", "NETWORK", "STATE", ">RTT", ">LOSS", ">PACKET", ">SPEED", "DISKS"});
  for (const auto& p : all.paths())
    if (has_sound_ones || p.verdict() != pb::PATH_SOUND)
      table.add({names.of(p.from()), names.of(p.to()), p.is_second() ? "second" : "first",
                 state_of_path(p), round_trip_of(p),
                 p.verdict() == pb::PATH_UNREACHABLE
                     ? "-"
                     : std::to_string((p.loss_permille() + 5) / 10) + "%",
                 p.packet_bytes() == 0 ? "-" : std::to_string(p.packet_bytes()),
                 p.bytes_per_second() == 0 ? "-" : format_size(p.bytes_per_second()) + "/s",
                 p.carries_disks() ? "yes" : "no"});
  return table.empty() ? "no path has a fault\n" : table.str();
}

std::string paths_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& all = r.answer->paths();
  if (all.members_size() < 2) return "the cluster has no other node\n";
  node_names names;
  name_list silent;
  for (const auto& member : all.members()) {
    names.add(member.id(), member.name());
    if (!member.has_answered()) silent.add(names.of(member.id()));
  }
  if (inv.has("--node")) return path_rows(all, true, names);
  std::string out;
  if (all.members_size() <= matrix_nodes_max && !inv.has("--faults"))
    out = path_matrix(all, false, names) + path_matrix(all, true, names);
  out += path_rows(all, false, names);
  if (silent.text().empty()) return out;
  return out + "\nno measurements from " + silent.text() + ": out of reach from node " +
         names.of(r.node.value()) + "\n";
}

json paths_json(const command_result& r, const invocation* /*inv*/) {
  auto out = list_json("nodes", r.answer->paths().members(), [](const pb::PathItems::Member& m) {
    return json{{"id", m.id()},
                {"name", m.name()},
                {"address", m.address()},
                {"second_address", m.second_address()},
                {"answered", m.has_answered()}};
  });
  out.update(list_json("paths", r.answer->paths().paths(), [](const measured_path& p) {
    return json{{"from", p.from()},
                {"to", p.to()},
                {"network", p.is_second() ? "second" : "first"},
                {"state", state_of_path(p)},
                {"rtt_us", p.rtt_us()},
                {"loss_permille", p.loss_permille()},
                {"packet_bytes", p.packet_bytes()},
                {"bytes_per_second", p.bytes_per_second()},
                {"carries_disks", p.carries_disks()}};
  }));
  return out;
}

}  // namespace

command_spec cluster_network_command() {
  return {"cluster",
          "network",
          no_args,
          path_flags,
          "show which nodes reach each other, and how well",
          "cluster network",
          contract::read("Paths"),
          action::request,
          first_path_request,
          [](const procedure_plan& plan) -> std::unique_ptr<procedure> {
            return std::make_unique<path_collector>(plan);
          }};
}

view paths_view() { return {pb::Answer::kPathsFieldNumber, paths_text, paths_json}; }

}  // namespace blixard::cli
