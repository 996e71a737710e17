#include "tests/sim/clients.hpp"

#include <algorithm>
#include <cstdlib>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t attempts_max = 8;

op_result result_of(const pb::Answer& a) {
  switch (static_cast<errc>(a.error())) {
    case errc::ok:
      return op_result::ok;
    case errc::conflict:
      return op_result::conflict;
    case errc::not_found:
      return op_result::not_found;
    default:
      throw failure("answers",
                    "unexpected error " + std::to_string(a.error()) + ": " + a.message());
  }
}

std::uint64_t value_of(const pb::Answer& a) {
  return a.error() == 0 ? std::strtoull(a.kv().value().c_str(), nullptr, 10) : 0;
}

}  // namespace

clients::clients(std::uint64_t seed, std::uint32_t count, std::uint64_t ops, std::uint64_t nodes)
    : dice_(seed),
      left_(ops),
      nodes_(nodes),
      keys_(std::max<std::uint64_t>(2, ops / 50)),
      clients_(count),
      last_(count),
      seen_(keys_, 0) {}

bool clients::done() const noexcept {
  return left_ == 0 && std::ranges::none_of(clients_, &client_state::busy);
}

void clients::start(client_state& c, std::uint64_t now) {
  --left_;
  c.key = dice_.below(keys_);
  c.op = {};
  const auto what = dice_.below(10);
  c.op.kind = what < 4   ? op_kind::get
              : what < 7 ? op_kind::put
              : what < 9 ? op_kind::cas
                         : op_kind::erase;
  if (c.op.kind == op_kind::put || c.op.kind == op_kind::cas) c.op.value = ++next_value_;
  if (c.op.kind == op_kind::cas) c.op.expected = seen_[c.key];
  c.is_plain = c.op.kind == op_kind::put && !dice_.one_in(3);
  c.op.invoked = now;
  ++c.seq;
  c.attempts = 0;
  c.busy = true;
  c.may_have_run = false;
}

client_request clients::encode(std::uint32_t client, const client_state& c) const {
  client_request r{.client = client, .attempt = c.attempt};
  const auto key = key_name(c.key);
  pb::Command command;
  if (!c.is_plain) {
    command.set_client("c" + std::to_string(client));
    command.set_seq(c.seq);
  }
  switch (c.op.kind) {
    case op_kind::get:
      r.read = true;
      r.body = slice::copy_of(key);
      return r;
    case op_kind::put:
      command.mutable_kv_put()->set_key(key);
      command.mutable_kv_put()->set_value(std::to_string(c.op.value));
      break;
    case op_kind::cas:
      command.mutable_kv_cas()->set_key(key);
      command.mutable_kv_cas()->set_expected(std::to_string(c.op.expected));
      command.mutable_kv_cas()->set_value(std::to_string(c.op.value));
      break;
    case op_kind::erase:
      command.mutable_kv_delete()->set_key(key);
      break;
  }
  r.body = slice::copy_of(command.SerializeAsString());
  return r;
}

clients::action clients::on_time(std::uint32_t client, std::uint64_t now) {
  auto& c = clients_[client];
  if (c.busy && now < c.retry_at) return {.wake_at = c.retry_at};
  if (c.busy && c.open) {  // the attempt timed out
    c.may_have_run = true;
    c.guess = {};
    c.open = false;
  }
  if (c.busy && (c.attempts >= attempts_max || (c.is_plain && c.may_have_run))) give_up(c);
  if (!c.busy) {
    if (left_ == 0) return {};
    start(c, now);
  }
  if (!c.guess) c.guess = home_ && dice_.one_in(2) ? home_ : node_id{1 + dice_.below(nodes_)};
  ++c.attempts;
  ++c.attempt;
  c.open = true;
  c.retry_at = now + (dice_.one_in(3) ? 1000 : 250) * ms;  // the reply timeout
  return {.send = true, .to = c.guess, .request = encode(client, c), .wake_at = c.retry_at};
}

bool clients::on_reply(const client_reply& r, std::uint64_t now) {
  auto& c = clients_[r.client];
  if (!c.busy || r.attempt != c.attempt || !c.open) return false;
  c.open = false;
  c.guess = r.leader;
  c.retry_at = now + dice_.below(20 * ms);
  switch (r.kind) {
    case reply_kind::answered:
      if (r.answer == nullptr) {  // an injected bug replies before the entry is applied
        finish(c, now, op_result::ok, c.op.value);
        return true;
      }
      if (c.op.kind != op_kind::get) {
        acknowledged_.push_back({log_index{r.answer->index()}, term{r.answer->term()}});
        if (!c.is_plain) last_[r.client] = {c, log_index{r.answer->index()}};
      }
      if (r.answer->has_kv())
        check_version(c.op.kind == op_kind::get ? value_of(*r.answer) : c.op.value,
                      r.answer->kv().version());
      finish(c, now, result_of(*r.answer),
             c.op.kind == op_kind::get ? value_of(*r.answer) : c.op.value);
      return true;
    case reply_kind::not_applied:
      return true;
    case reply_kind::unknown:
      c.may_have_run = true;
      return true;
  }
  return true;
}

void clients::finish(client_state& c, std::uint64_t now, op_result result, std::uint64_t value) {
  c.op.result = result;
  c.op.value = value;
  c.op.returned = now;
  if (value != 0) seen_[c.key] = value;
  history_[c.key].push_back(c.op);
  ++answered_;
  c.busy = false;
}

// The version in a put's answer is computed before the put is applied.
void clients::check_version(std::uint64_t value, std::uint64_t version) {
  const auto known = versions_.try_emplace(value, version).first->second;
  if (known != version)
    throw failure("answers", "value " + std::to_string(value) + " has the versions " +
                                 std::to_string(known) + " and " + std::to_string(version));
}

// If no attempt can have run, the operation definitely did not happen. It is left out of the
// history, so the linearizability check fails if any client reads its value.
void clients::give_up(client_state& c) {
  c.busy = false;
  if (!c.may_have_run) return;
  c.op.result = op_result::unknown;
  history_[c.key].push_back(c.op);
}

void clients::close() {
  for (auto& c : clients_) {
    if (!c.busy) continue;
    c.may_have_run = c.may_have_run || c.open;
    give_up(c);
  }
}

void clients::switch_cluster(const new_cluster& now, std::uint64_t at) {
  for (auto& c : clients_) c.guess = {};
  for (auto& l : last_)
    if (l.index > now.kept) l.index = {};
  home_ = now.home;
  history_.clear();
  acknowledged_.clear();
  versions_.clear();
  for (std::uint64_t key = 0; key < keys_; ++key) {
    seen_[key] = now.values[key];
    if (seen_[key] != 0)
      history_[key].push_back({.kind = op_kind::put,
                               .value = seen_[key],
                               .result = op_result::ok,
                               .invoked = at,
                               .returned = at});
  }
}

std::vector<clients::answered_write> clients::last_writes() const {
  std::vector<answered_write> out;
  for (std::uint32_t id = 0; id < last_.size(); ++id)
    if (last_[id].index) out.push_back({encode(id, last_[id].what).body, last_[id].index});
  return out;
}

void clients::final_read(std::uint64_t key, std::uint64_t value, std::uint64_t now) {
  history_[key].push_back({.kind = op_kind::get,
                           .value = value,
                           .result = op_result::ok,
                           .invoked = now,
                           .returned = now + 1});
}

}  // namespace blixard::sim
