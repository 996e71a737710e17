// See story.hpp.
#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "tests/sim/stories/story.hpp"

namespace blixard::sim::stories {
namespace {

void lose_files(host& h, std::size_t pool) {
  std::erase_if(h.files, [pool](const auto& f) { return f.second.pool == pool; });
  std::erase_if(h.dropped, [pool](const file& f) { return f.pool == pool; });
}

/// Blocks behave alike, so the faults hit one sector: the second of the last disk's first block.
void add_faults(const world& w, const host& h, std::vector<event>& to) {
  const auto id = h.id;
  const auto name = "n" + to_string(id);
  if (w.sm.node(id)->removed() || h.is_away_briefly) return;
  if (!h.is_up) return (void)to.insert(to.end(), {host_returns(id), {removal_command + name}});
  if (h.files.empty() && !w.moves && std::ranges::count(h.drives, drive::dead) == 0) return;
  to.push_back(host_is_away(id));
  if (!w.running)
    to.push_back({name + " is away during the next event", [id](world& x) {
                    x.at(id).is_up = false;
                    x.at(id).is_away_briefly = true;
                  }});
  if (w.running)
    to.push_back({name + " crashes", [id](world& x) {
                    x.stop_host(x.at(id));
                    x.start_host(x.at(id));
                  }});
  for (const auto number : w.pools) {
    const std::string pool = pool_names.at(number);
    const auto replace = "pool add " + pool + " /" + pool + " --node " + name + " --replace";
    if (h.drives.at(number) == drive::works)
      to.push_back({name + "'s drive " + pool + " dies", [id, number](world& x) {
                      lose_files(x.at(id), number);
                      x.at(id).drives.at(number) = drive::dead;
                    }});
    if (!w.running || w.running->node != id)
      to.push_back({name + " gets a new drive " + pool, [=](world& x) {
                      play(x, drive_is_replaced(id, number));
                      play(x, {replace});
                    }});
  }
  for (const auto& disk : w.disks()) {
    if (disk.name() != (w.truths.size() == 1 ? "" : "data") || !h.files.contains(disk.id()))
      continue;
    const auto set = [id, file_id = disk.id()](sector value) {
      return [=](world& x) { x.at(id).files.at(file_id).data[0][1] = value; };
    };
    to.push_back({"rot on " + name, set(static_cast<sector>(first_rot + id.value()))});
    to.push_back({"a bad sector on " + name, set(bad_sector)});
  }
}

void write(world& w, std::uint64_t at, const block& data) {
  const auto disk = static_cast<std::size_t>(w.vm()->disks_size() - 1);
  if (!w.running || !w.running->write(w, disk * disk_blocks + at, data)) return;
  auto& t = w.truths.at(disk);
  t.data.at(at) = {data[0], data[1] == bad_sector ? t.data.at(at)[1] : data[1]};
  t.checksum.at(at) = truth::proof::none;
}

void add_writes(const world& w, std::vector<event>& to) {
  const auto add = [&to](const char* name, std::uint64_t at, block data) {
    to.push_back({name, [=](world& x) {
                    ++x.last_write;
                    write(x, at, data);
                  }});
  };
  const auto value = static_cast<sector>(w.last_write + 1);
  add("the guest overwrites the block", 0, {value, value});
  add("the guest writes a part of the block", 0, {value, bad_sector});
  add("the guest writes another block", 1, {value, value});
  const auto& files = w.hosts.at(w.running->node.value() - 1).files;
  if (const auto own = files.find(w.vm()->disks().rbegin()->id());
      own != files.end() && is_rot(own->second.data[0][1]))
    add("the guest writes what the rot has left", 0, own->second.data[0]);
}

/// A new effect must be added here, or this does not compile.
std::vector<std::string> commands_with(state::replica_effect effect, const world& w) {
  using enum state::replica_effect;
  const auto v = w.vm();
  std::vector<std::string> out;
  switch (effect) {
    case none:
    case sync:   // the nodes propose it
    case lose:   // follows a new drive
    case adopt:  // the advice for a kept copy
      return {};
    case run:
      return {v->desired() == pb::DESIRED_RUNNING ? "vm stop v" : "vm start v"};
    case rescue:
      return {"vm start v --accept-loss"};
    case place:
      for (const auto count : {1U, 2U, 3U})
        if (count != v->spec().copies())
          out.push_back("vm set v --replicas " + std::to_string(count));
      return out;
    case migrate:
      if (v->moving().for_pool()) out.emplace_back("vm migrate v --abort");
      for (const auto& h : w.hosts) {
        if (h.is_up && h.id.value() != v->node())
          out.push_back("vm migrate v --cold --to n" + to_string(h.id));
        if (replica_on(*v, h.id) != nullptr) out.push_back("node drain n" + to_string(h.id));
      }
      return out;
    case attach:
      if (v->phase() != pb::PHASE_STOPPED || w.truths.size() == 1) return {};
      return {v->disks_size() == 2 ? "disk detach data" : "disk attach data v"};
    case reshape:
      if (w.moves) out = {"disk move v --pool a", "disk move v --pool a --live"};
      if (w.in_place) out.back() += " --in-place";
      out.push_back(std::string{"disk set "} + (w.truths.size() == 1 ? "v" : "data") + " --size " +
                    std::to_string(2 * disk_bytes_of(v->spec())));
      return out;
    case verify:
      return {"disk verify v", "disk verify v --repair"};
    case rollback:
      return {"snapshot restore v s", "snapshot restore v s --discard"};
    case remove:
      if (w.sm.disk("default/data")) out.emplace_back("disk delete data");
      return out;
  }
  return out;
}

}  // namespace

event drive_is_replaced(node_id node, std::size_t pool) {
  return {"n" + to_string(node) + "'s drive is replaced", [node, pool](world& w) {
            lose_files(w.at(node), pool);
            w.at(node).drives.at(pool) = drive::replaced;
            if (w.running) w.running->lose(node);
          }};
}

event host_is_away(node_id node) {
  return {"n" + to_string(node) + " is away", [node](world& w) {
            w.stop_host(w.at(node));
            w.declare_down(w.at(node));
          }};
}

event host_returns(node_id node) {
  return {"n" + to_string(node) + " returns", [node](world& w) { w.start_host(w.at(node)); }};
}

std::vector<event> events_in(const world& w) {
  std::vector<event> out{{timeouts_expire, [](world&) {}}};
  for (const auto& h : w.hosts) add_faults(w, h, out);
  if (const auto& disk = w.vm()->disks(0); disk.format().empty() && !disk.base().empty())
    out.push_back({"the snapshot rots", [](world& x) { x.is_snapshot_damaged = true; }});
  if (w.running && w.running->has_begun && !w.running->has_ended) {
    add_writes(w, out);
    out.push_back({"the guest reads", [](world& x) {
                     if (x.running) x.running->read(x);
                   }});
  }
  for (int effect = 0; effect <= UINT8_MAX; ++effect)
    for (auto& line : commands_with(static_cast<state::replica_effect>(effect), w))
      out.push_back({std::move(line)});
  return out;
}

}  // namespace blixard::sim::stories
