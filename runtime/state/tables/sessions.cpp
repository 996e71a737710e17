// See sessions.hpp.
#include "runtime/state/tables/sessions.hpp"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <algorithm>
#include <vector>

#include "messages/byte_limits.hpp"
#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_access_bugs.hpp"

namespace blixard::state {
namespace {

std::string_view as_bytes(const std::uint64_t& n) noexcept {
  return {reinterpret_cast<const char*>(&n), sizeof n};
}

std::uint64_t client_key(std::string_view client) {
  return hash_of(object_kind::session, 0, client).low;
}

/// Calls `f(field number, bytes)` for each field of a message. The bytes include tag and length.
template <class F>
void for_each_field(std::string_view message, F&& f) {
  using google::protobuf::internal::WireFormatLite;
  google::protobuf::io::CodedInputStream in{reinterpret_cast<const std::uint8_t*>(message.data()),
                                            static_cast<int>(message.size())};
  for (int from = 0; const auto tag = in.ReadTag(); from = in.CurrentPosition()) {
    if (!WireFormatLite::SkipField(&in, tag)) return;  // cannot fail: it was parsed before
    f(WireFormatLite::GetTagFieldNumber(tag),
      message.substr(static_cast<std::size_t>(from),
                     static_cast<std::size_t>(in.CurrentPosition() - from)));
  }
}

/// Returns the field's payload, without tag and length.
std::string_view payload_of(std::string_view field) {
  google::protobuf::io::CodedInputStream in{reinterpret_cast<const std::uint8_t*>(field.data()),
                                            static_cast<int>(field.size())};
  std::uint32_t size = 0;
  (void)in.ReadTag();
  return in.ReadVarint32(&size)
             ? field.substr(field.size() - std::min<std::size_t>(size, field.size()))
             : std::string_view{};
}

std::shared_ptr<const std::string> shared(std::string text) {
  return text.empty() ? nullptr : std::make_shared<const std::string>(std::move(text));
}

}  // namespace

// Hashes the bytes as they are in the log, so that the result does not depend on how a version
// handles unknown fields.
std::uint64_t fingerprint(std::string_view command, bool may_have_stamp) {
  hash128 sum;
  const auto add = [&](int field, std::string_view bytes) {
    sum += hash_of(object_kind::result, static_cast<std::uint64_t>(field), bytes);
  };
  for_each_field(command, [&](int field, std::string_view bytes) {
    if (field == pb::Command::kClientFieldNumber || field == pb::Command::kSeqFieldNumber ||
        field == pb::Command::kTimeMsFieldNumber ||
        (field == pb::Command::kClockFieldNumber && may_have_stamp) ||
        (field == pb::Command::kWhoFieldNumber && !injected(access_bug::who_in_fingerprint)))
      return;
    // Skip the secrets: sessions are in backups, where the hash would allow guessing passphrases.
    if (field == pb::Command::kPolicyCreateFieldNumber ||
        field == pb::Command::kPolicySetFieldNumber)
      return for_each_field(payload_of(bytes), [&](int part, std::string_view value) {
        if (part != pb::PolicySet::kSecretsFieldNumber) add(field, value);
      });
    if (field != pb::Command::kVmCreateFieldNumber) return add(field, bytes);
    for_each_field(payload_of(bytes), [&](int part, std::string_view value) {
      if (part == pb::VmCreate::kSpecFieldNumber) add(field, value);  // the leader adds the rest
    });
  });
  return sum.low | 1;
}

session_table::session_table()
    : session_table(session_bounds{.clients = limits::sessions_max,
                                   .results = limits::session_results_max,
                                   .window = limits::session_window,
                                   .bytes = limits::session_answers_max_bytes}) {}

hash128 session_table::hash(const session& s) {
  // `results` is omitted: it only counts objects that are hashed separately.
  return hash_of(object_kind::session, s.floor, *s.client, as_bytes(s.last_index));
}

hash128 session_table::hash(const session_result& r) {
  hash128 h = hash_of(object_kind::result, r.seq, *r.client, *r.answer);
  h += hash_of(object_kind::result, r.index, *r.client, as_bytes(r.seq));
  if (r.command != 0) h += hash_of(object_kind::result, r.index, as_bytes(r.command));
  if (r.who != 0) h += hash_of(object_kind::session, r.index, as_bytes(r.who));
  return h;
}

hash128 session_table::hash(const former_client& c) {
  return hash_of(object_kind::session, c.seq, as_bytes(c.name), as_bytes(c.last_index));
}

session_table::lookup_result session_table::look_up(std::string_view client, std::uint64_t seq,
                                                    std::uint64_t command,
                                                    std::uint64_t who) const {
  const session* s = clients_.find(client);
  if (s == nullptr) {
    const auto* former = former_.empty() ? nullptr : former_.find(client_key(client));
    if (former == nullptr || seq > former->seq) return {};
    return {verdict::forgotten, nullptr, nullptr, former->seq};
  }
  if (const auto* r = results_.find(result_order::probe{client, seq})) {
    const auto agree = [](std::uint64_t a, std::uint64_t b) { return a == 0 || b == 0 || a == b; };
    const bool same = agree(command, r->command) &&
                      (agree(who, r->who) || injected(access_bug::repeat_by_any_name));
    return {same ? verdict::repeated : verdict::different_command, r->answer, r->texts, s->floor};
  }
  if (seq <= s->floor) return {verdict::forgotten, nullptr, nullptr, s->floor};
  return {};
}

void session_table::remember(std::string_view client, std::uint64_t seq, std::uint64_t index,
                             std::string answer, std::uint64_t command, std::string texts,
                             std::uint64_t who) {
  session now;
  if (const session* known = clients_.find(client)) {
    now = *known;
    sum_ -= hash(*known);
    clients_by_age_.erase(known->last_index);
  } else {
    now.client = std::make_shared<const std::string>(client);
    if (const auto* former = former_.empty() ? nullptr : former_.find(client_key(client))) {
      now.floor = former->seq;
      forget_former(former->name);
    }
    // Evict only after the lookup above, because the eviction may displace this client's record.
    if (clients_.size() >= bounds_.clients) forget_oldest_client(command != 0);
  }
  now.last_index = index;
  ++now.results;
  sum_ += hash(now);
  clients_by_age_.emplace(index, now.client);

  session_result r{now.client, seq,
                   index,      std::make_shared<const std::string>(std::move(answer)),
                   command,    shared(std::move(texts)),
                   who};
  sum_ += hash(r);
  answer_bytes_ += r.answer->size();
  results_by_age_.emplace(index, aged_result{now.client, seq});
  const auto name = now.client;
  const auto held = now.results;
  clients_.put(std::move(now));
  CHECK(results_.put(std::move(r)));

  if (held > bounds_.window) enforce_window(*name);
  while (results_.size() > bounds_.results ||
         (answer_bytes_ > bounds_.bytes && results_.size() > 1)) {
    const aged_result oldest = results_by_age_.begin()->second;
    forget_result({*oldest.client, oldest.seq});
  }
}

void session_table::touch(std::string_view client, std::uint64_t index) {
  const session* known = clients_.find(client);
  if (known == nullptr) return;  // an evicted client
  session now = *known;
  now.last_index = index;
  clients_by_age_.erase(known->last_index);
  clients_by_age_.emplace(index, now.client);
  replace(*known, std::move(now));
}

void session_table::replace(const session& old, session now) {
  sum_ -= hash(old);
  sum_ += hash(now);
  clients_.put(std::move(now));
}

void session_table::enforce_window(std::string_view client) {
  std::uint64_t lowest = 0;
  results_.for_each_from(result_order::probe{client, 0}, [&](const session_result& r) {
    lowest = r.seq;
    return false;
  });
  forget_result({client, lowest});
}

void session_table::forget_result(result_order::probe which) {
  session_result gone;
  CHECK(results_.erase(which, &gone));
  sum_ -= hash(gone);
  answer_bytes_ -= gone.answer->size();
  results_by_age_.erase(gone.index);
  const session* s = clients_.find(*gone.client);
  CHECK(s != nullptr);
  session now = *s;
  now.floor = std::max(now.floor, gone.seq);
  --now.results;
  replace(*s, std::move(now));
}

void session_table::forget_oldest_client(bool keep_seq) {
  const auto oldest = clients_by_age_.begin();
  const auto client = oldest->second;
  std::vector<session_result> gone;
  results_.for_each_from(result_order::probe{*client, 0}, [&](const session_result& r) {
    if (*r.client != *client) return false;
    gone.push_back(r);
    return true;
  });
  for (const auto& r : gone) {
    sum_ -= hash(r);
    answer_bytes_ -= r.answer->size();
    results_by_age_.erase(r.index);
    results_.erase(result_order::probe{*client, r.seq});
  }
  clients_by_age_.erase(oldest);
  session s;
  CHECK(clients_.erase(std::string_view{*client}, &s));
  sum_ -= hash(s);
  if (!keep_seq) return;
  const former_client c{client_key(*client), std::max(s.floor, gone.empty() ? 0 : gone.back().seq),
                        s.last_index};
  if (former_.find(c.name) != nullptr) forget_former(c.name);  // hash collision
  sum_ += hash(c);
  former_by_age_.emplace(c.last_index, c.name);
  former_.put(c);
  if (former_.size() > bounds_.forgotten) forget_former(former_by_age_.begin()->second);
}

void session_table::forget_former(std::uint64_t name) {
  former_client gone;
  CHECK(former_.erase(name, &gone));
  sum_ -= hash(gone);
  former_by_age_.erase(gone.last_index);
}

bool session_table::restore_former(const former_client& c) {
  if (former_.find(c.name) != nullptr || !former_by_age_.emplace(c.last_index, c.name).second)
    return false;
  sum_ += hash(c);
  former_.put(c);
  return true;
}

bool session_table::restore_session(std::string_view client, std::uint64_t floor,
                                    std::uint64_t last_index) {
  session s{std::make_shared<const std::string>(client), floor, last_index, 0};
  if (clients_.find(client) != nullptr) return false;
  if (!clients_by_age_.emplace(last_index, s.client).second) return false;
  sum_ += hash(s);
  clients_.put(std::move(s));
  return true;
}

bool session_table::restore_result(const pb::SessionState& stored) {
  const std::string_view client = stored.client();
  const auto seq = stored.seq();
  const session* known = clients_.find(client);
  if (known == nullptr || results_.find(result_order::probe{client, seq}) != nullptr) return false;
  session s = *known;
  if (!results_by_age_.emplace(stored.last_index(), aged_result{s.client, seq}).second)
    return false;
  session_result r{s.client,
                   seq,
                   stored.last_index(),
                   std::make_shared<const std::string>(stored.answer()),
                   stored.command(),
                   shared(stored.words()),
                   stored.who()};
  sum_ += hash(r);
  answer_bytes_ += r.answer->size();
  results_.put(std::move(r));
  ++s.results;  // not part of its hash
  clients_.put(std::move(s));
  return true;
}

// ---------------------------------------------------------------- table interface

void session_copy::write(record_writer& out) const {
  pb::SnapshotRecord record;
  clients.for_each_from(std::string_view{}, [&](const session& s) {
    auto& r = *record.mutable_session();
    r.Clear();
    r.set_client(*s.client);
    r.set_last_index(s.last_index);
    r.set_floor(s.floor);
    return out.add(record);
  });
  results.for_each_from(result_order::probe{}, [&](const session_result& s) {
    auto& r = *record.mutable_session();
    r.Clear();
    r.set_client(*s.client);
    r.set_seq(s.seq);
    r.set_answer(*s.answer);
    r.set_last_index(s.index);
    r.set_command(s.command);
    if (!injected(access_bug::caller_not_in_snapshot)) r.set_who(s.who);
    if (s.texts) r.set_words(*s.texts);
    return out.add(record);
  });
  former.for_each_from(std::uint64_t{0}, [&](const former_client& c) {
    auto& r = *record.mutable_session();
    r.Clear();
    r.set_command(c.name);
    r.set_floor(c.seq);
    r.set_last_index(c.last_index);
    return out.add(record);
  });
}

void session_copy::dispose(const std::function<void()>& between) {
  clients.dispose(between);
  results.dispose(between);
  former.dispose(between);
}

restored session_table::restore(const pb::SnapshotRecord& record) {
  if (!record.has_session()) return restored::other_table;
  const auto& s = record.session();
  const auto as = [](bool fits) { return fits ? restored::yes : restored::contradicts; };
  if (s.client().empty())  // an evicted client: real client names are never empty
    return as(restore_former({s.command(), s.floor(), s.last_index()}));
  if (s.seq() == 0) return as(restore_session(s.client(), s.floor(), s.last_index()));
  pb::Answer answer;  // validate now, because a repeated command will parse it
  if (!answer.ParseFromString(s.answer())) return restored::contradicts;
  if (!answer.MergeFromString(s.words())) return restored::contradicts;
  return as(restore_result(s));
}

hash128 session_table::sum_from_scratch() const {
  hash128 out;
  clients_.for_each([&](const session& s) { out += hash(s); });
  results_.for_each([&](const session_result& r) { out += hash(r); });
  former_.for_each([&](const former_client& c) { out += hash(c); });
  return out;
}

}  // namespace blixard::state
