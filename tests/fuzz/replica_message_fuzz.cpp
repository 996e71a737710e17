// Fuzzes the protocol between a disk's writer and the node that stores a replica. The input lists
// messages, and the target adds their checksums. Its first byte selects whether they are decoded
// from a split and damaged stream, or sent to a real server whose disks are compared with a model.
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/replica_server.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

using disks::verb;

constexpr std::size_t messages_max = 24;
constexpr std::uint64_t number_unit = 4;
constexpr std::uint64_t disk_max_bytes = 0x10000 * number_unit;  // the model keeps whole disks

struct request {
  disks::message head;
  std::string body;
  friend bool operator==(const request&, const request&) = default;
};

/// Consumes a number: mostly an offset within a small disk, but also any power of two or a number
/// close to 2^64.
std::uint64_t number_from(input& in) {
  const auto shift = in.byte();
  const std::uint64_t value = in.word();
  return shift == 0 ? value * number_unit : shift < 128 ? value << shift % 64U : ~value;
}

std::vector<request> requests_from(input in) {
  std::vector<request> out;
  while (!in.empty() && out.size() < messages_max)
    out.push_back({{.what = static_cast<verb>(in.byte() % static_cast<int>(verb::peek) + 1),
                    .disk = in.byte(),
                    .op = out.size(),
                    .offset = number_from(in),
                    .length = number_from(in)},
                   std::string{in.text(in.word())}});
  return out;
}

std::array<std::unique_ptr<net::byte_stream>, 2> connected_streams() {
  std::array<int, 2> fds{};
  CHECK_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds.data()), 0);
  return {net::make_socket_stream(unique_fd{fds[0]}), net::make_socket_stream(unique_fd{fds[1]})};
}

request copy_of(const disks::message_stream::received& m) {
  return {m.head, {reinterpret_cast<const char*>(m.body.data()), m.body.size()}};
}

// ---------------------------------------------------------------- decoding

/// Returns the messages up to the first error.
std::vector<request> decode_stream(input bytes, std::size_t chunk_bytes) {
  auto [near, far] = connected_streams();
  disks::message_stream stream{std::move(far)};
  std::vector<request> out;
  while (!bytes.empty()) {
    const auto chunk = bytes.text(chunk_bytes);
    CHECK_EQ(::send(near->fd(), chunk.data(), chunk.size(), 0), std::ssize(chunk));
    CHECK(stream.read() == true);
    auto next = stream.next();
    for (; next && *next; next = stream.next()) out.push_back(copy_of(**next));
    if (!next) break;
  }
  return out;
}

/// Checks the decoders for the contents of messages.
void check_contents(const request& m) {
  const auto words = disks::words_in(bytes_of(m.body));
  const auto ranges = m.head.length % (1U << 20U) + 1;
  if (const auto runs = disks::runs_in(words, ranges)) {
    CHECK(disks::words_of(*runs) == words);
    CHECK(runs->empty() || runs->back().end() <= ranges);
  }
  if (replication::range_set set{ranges}; set.insert_words(words)) {
    replication::range_set again{ranges};
    CHECK(again.insert_words(set.words()) && again.count() == set.count());
    while (!set.empty()) CHECK_LE(set.take_first(64).end(), ranges);
  }
  const auto stamp = disks::stamp_of(m.head.offset, m.head.length);
  CHECK(stamp.status == replication::stamp::condition::none ||
        disks::encode_stamp_state(stamp) == m.head.length);
}

void check_decoding(input in) {
  const std::size_t chunk_bytes = in.byte() + 16U;
  const std::size_t damaged_at = in.word();
  const auto sent = requests_from(in);
  std::string bytes;
  std::size_t intact = 0;
  for (const auto& m : sent) {
    check_contents(m);
    const auto size = static_cast<std::uint32_t>(m.body.size());
    const auto head = disks::encode({m.head, size, disks::crc_of(bytes_of(m.body))});
    bytes.append(reinterpret_cast<const char*>(head.data()), head.size()).append(m.body);
    intact += bytes.size() <= damaged_at ? 1 : 0;
  }
  if (damaged_at < bytes.size()) bytes[damaged_at] ^= static_cast<char>(1U << chunk_bytes % 8);
  CHECK(
      std::ranges::equal(decode_stream(input{bytes}, chunk_bytes), std::span{sent}.first(intact)));
}

// ---------------------------------------------------------------- serving

struct permissive_owner final : disks::replica_server_owner {
  tl::expected<void, error> claim(disks::replica_server& /*by*/, const std::string& /*uuid*/,
                                  std::uint64_t /*generation*/) override {
    return {};
  }
  void ended(disks::replica_server& /*server*/, const error& /*why*/) override {}
};

/// Returns the reply, or nothing if the server closes the connection.
std::optional<request> ask(disks::message_stream& server, const request& m) {
  server.send(m.head, whole(m.body));
  while (server.flush()) {
    const auto next = server.next();
    CHECK(next.has_value());
    if (*next && (*next)->head.what != verb::alive) return copy_of(**next);
    if (*next) continue;
    pollfd ready{server.fd(), server.events(), 0};
    (void)::poll(&ready, 1, -1);  // libFuzzer's timeout reports a missing reply
    if (!server.read()) break;
  }
  return std::nullopt;
}

struct model_disk {
  std::string uuid;
  std::string content;
};

void check_reply(const request& m, const request& reply, std::map<int, model_disk>& model) {
  const auto& head = m.head;
  CHECK(reply.head.what == head.what && reply.head.op == head.op);
  if (reply.head.result != errc::ok) {
    CHECK(!reply.body.empty());
    return;
  }
  if (head.what == verb::flush || head.what == verb::stamp) return;
  if (head.what == verb::peek) {
    CHECK(std::ranges::any_of(model, [&](const auto& one) {
      return one.second.uuid == uuid_text(m.body) &&
             (reply.body.empty() ||
              one.second.content.substr(head.offset, head.length) == reply.body);
    }));
    return;
  }
  if (head.what == verb::open) {
    CHECK_LE(head.length, disk_max_bytes);
    model[head.disk] = {uuid_text(m.body.substr(0, uuid_bytes)), std::string(head.length, '\0')};
  }
  auto& disk = model.at(head.disk).content;
  const auto part = [&](std::uint64_t length) {
    CHECK(length <= disk.size() && head.offset <= disk.size() - length);
    return std::span{disk}.subspan(head.offset, length);
  };
  const bool is_repaired = head.what == verb::repair && reply.head.length == 1 &&
                           head.length != replication::unreadable_sum;
  if (head.what == verb::write || is_repaired) m.body.copy(part(m.body.size()).data(), SIZE_MAX);
  if (head.what == verb::zeroes)
    disk.replace(head.offset, head.length, part(head.length).size(), 0);
  if (head.what == verb::read)
    CHECK(reply.body == std::string_view(part(head.length).data(), head.length));
  if (head.what == verb::checksums)
    CHECK_EQ(reply.body.size(), disks::ranges_in(head.length) * disks::checksum_bytes);
  if (head.what == verb::changes && reply.head.offset != 0)
    CHECK(disks::runs_in(disks::words_in(bytes_of(reply.body)), disks::ranges_in(disk.size())));
}

void check_server(input in) {
  std::string directory = "/dev/shm/blixard-fuzz-XXXXXX";  // syncs cost nothing there
  CHECK(::mkdtemp(directory.data()) != nullptr);
  std::map<int, model_disk> model;
  {
    auto [near, far] = connected_streams();
    permissive_owner owner;
    disks::replica_server server{owner, directory, {}, node_id{1}, std::move(far)};
    CHECK(server.start());
    disks::message_stream stream{std::move(near)};
    for (auto& m : requests_from(in)) {
      if (m.head.what == verb::open && m.head.length <= state::spec_limits::disk_max)
        m.head.length %= disk_max_bytes;
      const auto reply = ask(stream, m);
      if (!reply) break;
      check_reply(m, *reply, model);
    }
  }
  for (const auto& [index, disk] : model)
    CHECK(read_file(disks::directory_of(directory, disk.uuid) + "/data") == disk.content);
  std::filesystem::remove_all(directory);
}

std::string entry(verb what, std::size_t offset, std::size_t length, std::string_view body = {}) {
  return std::string{static_cast<char>(static_cast<int>(what) - 1), 0, 0} +
         word_bytes(offset / number_unit) + '\0' + word_bytes(length / number_unit) + counted(body);
}

}  // namespace

void one(input in) {
  const bool is_served = in.byte() % 2 == 0;
  is_served ? check_server(in) : check_decoding(in);
}

std::vector<std::string> examples() {
  const auto words = [](std::vector<std::uint64_t> all) {
    return std::string{disks::text_of_words(all)};
  };
  const auto open = entry(verb::open, 4, 140'000, "0123456789abcdef{}");
  const auto write = entry(verb::write, 65'532, 0, "some data");
  const auto data = write + entry(verb::zeroes, 65'536, 4) + entry(verb::flush, 0, 0) +
                    entry(verb::repair, 65'536, 0, "new") + entry(verb::read, 65'528, 32) +
                    entry(verb::checksums, 0, 140'000) + entry(verb::stamp, 4, 4) +
                    entry(verb::peek, 65'528, 32, "0123456789abcdef");
  const auto marks = entry(verb::mark, 8, 0) + entry(verb::kept_changes, 0, 0, words({0, 1})) +
                     entry(verb::keep, 12, 0) + write + entry(verb::is_unchanged, 12, 0) +
                     entry(verb::mark, 16, 0) + entry(verb::changes, 0, 64, words({8, 2})) +
                     entry(verb::store_checksums, 0, 0, words({12, 3, 1, 2, 3})) +
                     entry(verb::store_checksums, 40, 0);
  return {"0" + open + data, "0" + open + marks, "1abc" + open + data, "1abc" + marks};
}

}  // namespace blixard::fuzz
