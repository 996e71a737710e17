// See command_view.hpp. Field numbers are those of messages/schema/cluster.proto.
#include "runtime/state/tables/command_view.hpp"

#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/key_batches.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/wire.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {
namespace {

using wire::reader;
using wire::tag;
using enum wire::type;

constexpr std::uint32_t first_operation = pb::Command::kKvPutFieldNumber;
constexpr int fields_max = 16;  // a command has at most seven; this bounds the parsing time

bool is_for_clients(frame_kind kind, const command_rule* rule) noexcept {
  if (rule == nullptr) return false;
  return rule->from == (kind == frame_kind::planned ? proposer::planned : proposer::client);
}

bool is_ascii(std::string_view s) noexcept {
  return std::ranges::all_of(s, [](char c) { return static_cast<unsigned char>(c) < 0x80; });
}

struct raw_put {
  std::string_view key;
  std::string_view value;
  bool if_version_set = false;
  std::uint64_t if_version = 0;
};

std::optional<raw_put> read_put(std::string_view data) {
  raw_put out;
  reader r{data};
  std::uint32_t last = 0;
  while (r.more()) {
    const auto t = r.next_tag();
    if (t <= last) return std::nullopt;  // repeated or out of order; no encoder writes that
    last = t;
    if (t == tag(1, bytes))
      out.key = r.text();
    else if (t == tag(2, bytes))
      out.value = r.text();
    else if (t == tag(3, varint))
      out.if_version_set = r.number() != 0;
    else if (t == tag(4, varint))
      out.if_version = r.number();
    else
      return std::nullopt;
  }
  return r.ok() ? std::optional{out} : std::nullopt;
}

}  // namespace

std::optional<kv_put_view> view_kv_put(const slice& command) {
  kv_put_view out;
  std::optional<raw_put> put;
  reader r{command.text()};
  std::uint32_t last = 0;
  while (r.more()) {
    const auto t = r.next_tag();
    if (t <= last) return std::nullopt;
    last = t;
    if (t == tag(1, bytes))
      out.client = r.text();
    else if (t == tag(2, varint))
      out.seq = r.number();
    else if (t == tag(3, varint))
      (void)r.number();  // time_ms, which a put ignores
    else if (t == tag(10, bytes))
      put = read_put(r.text());
    else
      return std::nullopt;
  }
  if (!r.ok() || !put || !is_ascii(out.client)) return std::nullopt;
  out.key = put->key;
  out.if_version_set = put->if_version_set;
  out.if_version = put->if_version;
  if (!put->value.empty()) {
    const auto offset = static_cast<std::size_t>(put->value.data() - command.text().data());
    out.value = command.sub(offset, put->value.size());
  }
  return out;
}

// If a command has several operations, Protobuf uses the last one, so each must be allowed.
errc check_client_command(frame_kind kind, const slice& command, std::uint32_t level) noexcept {
  reader r{command.text()};
  bool has_operation = false;
  bool known = true;
  for (int fields = 0; r.more(); ++fields) {
    const auto t = r.next_tag();
    const auto type = t & 7U;
    const auto field = t >> 3U;
    has_operation = has_operation || field >= first_operation;
    // Below that level, the condition would be ignored.
    if (field == pb::Command::kIfRevisionFieldNumber) known = known && level >= stacks_level;
    if (r.ok() && field >= first_operation) {
      const auto* rule = rule_of_command(field);
      if (!is_for_clients(kind, rule)) return errc::permission_denied;
      known = known && rule->level <= level;
    }
    if (type == varint && fields < fields_max)
      (void)r.number();
    else if (type == bytes && fields < fields_max)
      (void)r.text();
    else
      (void)r.fail();
  }
  if (!r.ok() || !has_operation) return errc::invalid_argument;
  return known ? errc::ok : errc::unsupported;
}

// A request with two operations is rejected, because it could be classified as one and executed as
// the other.
subject subject_of(frame_kind kind, const slice& body) noexcept {
  using c = pb::Command;
  using q = pb::Query;
  const bool reads = kind == frame_kind::query || kind == frame_kind::local;
  const std::uint32_t who =
      reads ? std::uint32_t{q::kWhoFieldNumber} : std::uint32_t{c::kWhoFieldNumber};
  std::uint32_t operation = 0;
  int operations = 0;
  reader r{body.text()};
  for (int fields = 0; r.more(); ++fields) {
    const auto t = r.next_tag();
    if (t >> 3U == who || (!reads && t >> 3U == c::kClockFieldNumber)) return subject::forged;
    if (t >> 3U == 0 || fields == fields_max) return subject::unreadable;
    if (t >> 3U >= first_operation) {
      operation = t >> 3U;
      ++operations;
    }
    if ((t & 7U) == varint)
      (void)r.number();
    else if ((t & 7U) == bytes)
      (void)r.text();
    else if ((t & 7U) == fixed64 && reads)
      r.skip(sizeof(std::uint64_t));
    else
      (void)r.fail();
  }
  if (!r.ok() || operations > 1) return subject::unreadable;
  // The limits count a batch's operations, so they must not be hidden among other fields.
  const std::uint32_t batch = reads ? int{q::kKvGetsFieldNumber} : int{c::kKvPutsFieldNumber};
  if (operation == batch && batches::size_of(kind, body.text()) == 0) return subject::unreadable;
  if (reads) {
    if (operation >= q::kKvGetFieldNumber && operation <= q::kKvGetsFieldNumber)
      return subject::key_read;
    if (operation == q::kSignInFieldNumber) return subject::sign_in;
    if (operation == q::kLocalSessionOpenFieldNumber || operation == q::kSignOutFieldNumber)
      return subject::session;
    return operation == q::kHostCertificateFieldNumber ? subject::invitation : subject::other;
  }
  if (operation >= c::kKvPutFieldNumber && operation <= c::kKvPutsFieldNumber)
    return subject::key_write;
  const bool grants = operation == c::kAccessSetFieldNumber ||
                      operation == c::kTokenCreateFieldNumber || operation == c::kSsoSetFieldNumber;
  return grants ? subject::permissions : subject::other;
}

}  // namespace blixard::state
