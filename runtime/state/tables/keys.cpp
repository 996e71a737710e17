// See keys.hpp.
#include "runtime/state/tables/keys.hpp"

#include <cstring>
#include <new>

#include "messages/byte_limits.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Below this size, copying a value is cheaper than keeping the entry's buffer alive.
constexpr std::size_t share_min_bytes = limits::medium_buffer_bytes;

/// A value is shared if it is large and fills at least half of the buffer that it would keep alive.
bool worth_sharing(const slice& value) noexcept {
  return value.size() >= share_min_bytes && value.owner() &&
         value.size() * 2 >= value.owner()->capacity();
}

}  // namespace

kv_item::kv_item(std::string_view key, const slice& value, std::uint64_t version, hash128 hash,
                 bool shares)
    : value_size_(static_cast<std::uint32_t>(value.size())),
      version_(version),
      hash_(hash),
      key_size_(static_cast<std::uint32_t>(key.size())),
      shares_(shares) {
  auto* to = reinterpret_cast<char*>(this + 1);
  if (shares) {
    new (to) slice{value};
    to += sizeof(slice);
  }
  std::memcpy(to, key.data(), key.size());
  if (!shares && !value.empty()) std::memcpy(to + key.size(), value.data(), value.size());
}

kv_item::~kv_item() {
  if (shares_) shared().~slice();
}

ref<const kv_item> kv_item::make(std::string_view key, const slice& value, std::uint64_t version,
                                 hash128 hash) {
  const bool shares = worth_sharing(value);
  void* memory =
      ::operator new(sizeof(kv_item) + key.size() + (shares ? sizeof(slice) : value.size()));
  return ref<const kv_item>::adopt(new (memory) kv_item(key, value, version, hash, shares));
}

void kv_item::release() const noexcept {
  if (count_.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
  auto* self = const_cast<kv_item*>(this);
  self->~kv_item();
  ::operator delete(self);
}

// The leaf and the old item are prefetched while the new item is hashed and allocated.
void key_table::put(std::string_view key, const slice& value, std::uint64_t version) {
  const auto where = tree_.descend(key);
  const hash128 hash = hash_of(object_kind::kv, version, key, value.text());
  tree_.prefetch_match(where);
  auto item = kv_item::make(key, value, version, hash);
  sum_ += hash;
  bytes_ += item->stored_bytes();
  ref<const kv_item> old;
  // A value of the same size is not overwritten in place: with many keys, that makes a put slower.
  if (tree_.put_at(where, std::move(item), &old)) return;
  sum_ -= old->hash();
  bytes_ -= old->stored_bytes();
}

bool key_table::erase(std::string_view key) {
  ref<const kv_item> old;
  if (!tree_.erase(key, &old)) return false;
  sum_ -= old->hash();
  bytes_ -= old->stored_bytes();
  return true;
}

// ---------------------------------------------------------------- table interface

void key_copy::write(record_writer& out) const {
  pb::SnapshotRecord record;
  items.for_each_from(std::string_view{}, [&](const ref<const kv_item>& i) {
    auto& kv = *record.mutable_kv();
    // Avoid set_value(), which allocates a new string each time. For a large value that maps and
    // unmaps memory, which blocks other threads that allocate, including the I/O loop.
    kv.mutable_key()->assign(i->key());
    kv.mutable_value()->assign(i->value());
    kv.set_version(i->version());
    return out.add(record);
  });
}

restored key_table::restore(const pb::SnapshotRecord& record) {
  if (!record.has_kv()) return restored::other_table;
  const auto& kv = record.kv();
  if (find(kv.key()) != nullptr) return restored::contradicts;
  put(kv.key(), slice::copy_of(kv.value()), kv.version());
  return restored::yes;
}

hash128 key_table::sum_from_scratch() const {
  hash128 out;
  tree_.for_each([&](const ref<const kv_item>& i) {
    out += hash_of(object_kind::kv, i->version(), i->key(), i->value());
  });
  return out;
}

// ---------------------------------------------------------------- commands

namespace {

bool key_is_valid(std::string_view key, pb::Answer& answer) {
  if (key.empty()) {
    refuse(answer, errc::invalid_argument, "the key is empty");
    return false;
  }
  if (key.size() <= limits::key_max_bytes) return true;
  refuse(answer, errc::too_large,
         "the key has " + std::to_string(key.size()) + " bytes, at most 1024");
  return false;
}

bool value_is_valid(std::size_t size, pb::Answer& answer) {
  if (size <= limits::value_max_bytes) return true;
  refuse(answer, errc::too_large,
         "the value has " + std::to_string(size) + " bytes, at most 1048576");
  return false;
}

void no_such_key(std::string_view key, pb::Answer& answer) {
  refuse(answer, errc::not_found, "key " + quote(key) + " does not exist");
}

/// Answers a write with the key's new version. The value is omitted, because the client has it.
void answer_with_version(std::string_view key, std::uint64_t version, pb::Answer& answer) {
  auto* kv = answer.mutable_kv();
  kv->mutable_key()->assign(key);
  kv->set_version(version);
}

class key_commands : command_context {
 public:
  explicit key_commands(const command_context& w) : command_context(w) {}

  void put(const kv_put_view& put, pb::Answer& answer, changes& changed);
  void cas(const pb::KvCas& cas, pb::Answer& answer, changes& changed);
  void remove(const pb::KvDelete& del, pb::Answer& answer, changes& changed);

 private:
  [[nodiscard]] bool has_capacity(std::string_view key, std::size_t value,
                                  pb::Answer& answer) const;
};

/// A write that is no larger than the value it replaces is always allowed.
bool key_commands::has_capacity(std::string_view key, std::size_t value, pb::Answer& answer) const {
  const auto bytes = kv_item::stored_bytes(key.size(), value);
  if (tables.stored_bytes() + bytes <= limits::state_max_bytes) return true;  // avoids a lookup
  const kv_item* old = kv.find(key);
  const auto had = old == nullptr ? 0 : old->stored_bytes();
  return bytes <= had || tables.has_capacity(bytes - had, answer);
}

void key_commands::put(const kv_put_view& put, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(put.key, answer) || !value_is_valid(put.value.size(), answer)) return;
  if (put.if_version_set) {
    const kv_item* item = kv.find(put.key);
    const std::uint64_t now = item == nullptr ? 0 : item->version();
    if (now != put.if_version) {
      const std::string is = now == 0 ? " does not exist" : " has version " + std::to_string(now);
      return refuse(answer, errc::conflict,
                    "key " + quote(put.key) + is + ", not " + std::to_string(put.if_version),
                    "read the key again and decide with its new version");
    }
  }
  if (!has_capacity(put.key, put.value.size(), answer)) return;
  kv.put(put.key, put.value, applied.value());
  changed.kv = true;
  answer_with_version(put.key, applied.value(), answer);
}

void key_commands::cas(const pb::KvCas& cas, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(cas.key(), answer) || !value_is_valid(cas.value().size(), answer)) return;
  const kv_item* item = kv.find(cas.key());
  if (item == nullptr) return no_such_key(cas.key(), answer);
  if (item->value() != cas.expected())
    return refuse(answer, errc::conflict,
                  "key " + quote(cas.key()) + " has another value, written at version " +
                      std::to_string(item->version()),
                  "read the key again and decide with its new value");
  if (!has_capacity(cas.key(), cas.value().size(), answer)) return;
  kv.put(cas.key(), slice::copy_of(cas.value()), applied.value());
  changed.kv = true;
  answer_with_version(cas.key(), applied.value(), answer);
}

void key_commands::remove(const pb::KvDelete& del, pb::Answer& answer, changes& changed) {
  if (!key_is_valid(del.key(), answer)) return;
  if (!kv.erase(del.key())) return no_such_key(del.key(), answer);
  changed.kv = true;
  answer.mutable_done();
}

// ---------------------------------------------------------------- queries

/// Returns the size of the item as a pb::KvItem.
std::size_t size_of_item(const kv_item& item) noexcept {
  return size_of_bytes(pb::KvItem::kKeyFieldNumber, item.key().size()) +
         size_of_bytes(pb::KvItem::kValueFieldNumber, item.value().size()) +
         size_of_varint(pb::KvItem::kVersionFieldNumber, item.version());
}

std::uint8_t* write_item(const kv_item& item, std::uint8_t* to) noexcept {
  to = write_bytes(pb::KvItem::kKeyFieldNumber, item.key(), to);
  to = write_bytes(pb::KvItem::kValueFieldNumber, item.value(), to);
  return write_varint(pb::KvItem::kVersionFieldNumber, item.version(), to);
}

void get(const machine::tables& tables, const pb::KvGet& q, pb::Answer& out) {
  const kv_item* const item = tables.kv.find(q.key());
  if (item == nullptr)
    return refuse(out, errc::not_found, "key " + quote(q.key()) + " does not exist");
  answer_with_version(item->key(), item->version(), out);
  out.mutable_kv()->mutable_value()->assign(item->value());
}

class kv_listing final : public chunked_listing {
 public:
  kv_listing(const kv_tree& items, const pb::KvList& q)
      : chunked_listing(pb::Answer::kKvItemsFieldNumber, page_size_for(q.limit())),
        items_(items),
        prefix_(q.prefix()),
        from_(q.prefix()) {
    if (!q.after().empty()) from_ = std::max(from_, q.after() + '\0');
  }

  bool proceed() override {
    begin_step();
    bool more = false;
    items_.for_each_from(std::string_view{from_}, [&](const ref<const kv_item>& i) {
      if (!i->key().starts_with(prefix_)) return false;
      if (may_visit()) return add(*i);
      from_ = i->key();
      more = true;
      return false;
    });
    return more;
  }

 private:
  bool add(const kv_item& i) {
    const auto bytes = size_of_item(i);
    if (!has_capacity(bytes)) {
      out().add_varint(pb::KvItems::kTruncatedFieldNumber, 1);
      out().add(pb::KvItems::kNextFieldNumber, last_->key());
      return false;
    }
    write_item(i, add_item(bytes));
    last_ = &i;
    return true;
  }

  const kv_tree items_;
  const std::string prefix_;
  std::string from_;               // the key at which the next step starts
  const kv_item* last_ = nullptr;  // the last item in the answer; owned by items_
};

/// Completes key names. Binary keys are skipped: they cannot be typed, and are not valid in a
/// Protobuf string. Spaces are allowed, because the shell escapes them.
class key_names final : public name_listing {
 public:
  key_names(const kv_tree& items, const std::string& prefix)
      : name_listing(prefix), items_(items), from_(prefix) {}

  bool proceed() override {
    begin_step();
    bool more = false;
    items_.for_each_from(std::string_view{from_}, [&](const ref<const kv_item>& i) {
      if (!i->key().starts_with(prefix_)) return false;
      if (!may_visit()) {
        from_ = i->key();
        more = true;
        return false;
      }
      const bool text = std::ranges::all_of(i->key(), [](char c) { return c >= 0x20 && c < 0x7f; });
      return !text || offer(i->key());
    });
    return more;
  }

 private:
  const kv_tree items_;
  std::string from_;
};

}  // namespace

slice encode_answer(const kv_item& item, log_index index, term current, node_id node) {
  using answer = pb::Answer;
  constexpr std::size_t head_max_bytes = 40;  // three numbers, and the item's tag and length
  auto memory = buffer::make_pooled(head_max_bytes + item.stored_bytes());
  const auto* const begin = memory->data();
  auto* to = reinterpret_cast<std::uint8_t*>(memory->data());
  to = write_varint(answer::kIndexFieldNumber, index.value(), to);
  to = write_varint(answer::kTermFieldNumber, current.value(), to);
  to = write_varint(answer::kNodeFieldNumber, node.value(), to);
  to = write_length(answer::kKvFieldNumber, size_of_item(item), to);
  const auto size = reinterpret_cast<std::byte*>(write_item(item, to)) - begin;
  return {std::move(memory), begin, static_cast<std::size_t>(size)};
}

void put_key(const command_context& w, const kv_put_view& put, applied_result& out) {
  key_commands{w}.put(put, *out.answer, out.changed);
}

std::vector<const rule_set*> key_table::rule_sets() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set keys{
      .commands = {{c::kKvPutFieldNumber, 0, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      const auto& p = command.kv_put();
                      put_key(w,
                              {command.client(), command.seq(), p.key(), slice::copy_of(p.value()),
                               p.if_version_set(), p.if_version()},
                              out);
                    }},
                   {c::kKvCasFieldNumber, 0, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      key_commands{w}.cas(command.kv_cas(), *out.answer, out.changed);
                    }},
                   {c::kKvDeleteFieldNumber, 0, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::checked_by_authenticator,
                    [](const command_context& w, const c& command, applied_result& out) {
                      key_commands{w}.remove(command.kv_delete(), *out.answer, out.changed);
                    }}},
      .queries = {{.field = q::kKvGetFieldNumber,
                   .needs = needs::checked_by_authenticator,
                   .answer = reply<&q::kv_get, get>},
                  {.field = q::kKvListFieldNumber,
                   .needs = needs::checked_by_authenticator,
                   .list = [](const machine::tables& t, const q& query,
                              const list_options&) -> std::unique_ptr<listing> {
                     return std::make_unique<kv_listing>(t.kv.items(), query.kv_list());
                   }}},
      .names = {{pb::Complete::KEYS,
                 [](const machine::tables& t, const std::string& prefix,
                    const permissions& caller) -> std::unique_ptr<listing> {
                   if (!caller.sees(everywhere)) return std::make_unique<name_listing>(prefix);
                   return std::make_unique<key_names>(t.kv.items(), prefix);
                 }}}};
  return {&keys};
}

}  // namespace blixard::state
