// Sends arbitrary bytes to a disk's NBD socket. The parsed requests must be complete and aligned,
// lie within the disk, and be the same for any split of the stream.
#include "runtime/disks/io/nbd.hpp"

#include <sys/socket.h>

#include <array>

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

constexpr std::uint64_t disk_bytes = 1 << 20;
constexpr std::uint32_t alignment = 16;  // smaller than a sector, so that inputs stay short

std::string describe(const disks::nbd_request& r) {
  if (r.what == disks::nbd_request::kind::flush) return "flush\n";  // its range is ignored
  CHECK(r.length <= disk_bytes && r.offset <= disk_bytes - r.length);
  CHECK_EQ((r.offset | r.length) % alignment, 0U);
  if (r.what == disks::nbd_request::kind::write) CHECK_EQ(r.data.bytes().size(), r.length);
  return std::to_string(static_cast<int>(r.what)) + (r.durable ? "!" : " ") +
         std::to_string(r.handle) + " " + std::to_string(r.offset) + " " +
         std::to_string(r.length) + " " + std::string{r.data.share().text()} + "\n";
}

/// Returns the requests that the server parses if the stream arrives in chunks of `chunk_bytes`
/// bytes.
std::string parsed_requests(std::string_view stream, std::size_t chunk_bytes) {
  auto pair = disks::make_nbd_pair();
  CHECK(pair.has_value());
  routing::buffer_pool pool{{{{512, 0, 1}, {4096, 0, 1}, {1 << 20, 0, 1}}}};
  disks::nbd_server server{std::move(pair->first), disk_bytes, alignment, pool};
  std::string all;
  std::array<char, 65536> answers;
  while (!stream.empty() && server.fd() >= 0) {
    const auto now = stream.substr(0, chunk_bytes);
    stream.remove_prefix(now.size());
    if (::send(pair->second.get(), now.data(), now.size(), MSG_NOSIGNAL) < 0) break;
    if (!server.read()) break;
    while (const auto r = server.next()) {
      all += describe(*r);
      server.reply(*r, 0);
    }
    server.flush();
    while (::recv(pair->second.get(), answers.data(), answers.size(), MSG_DONTWAIT) > 0) {
    }
  }
  return all;
}

template <class T>
std::string number(T value) {  // in network byte order
  std::string out;
  for (std::size_t i = sizeof value; i > 0; --i)
    out.push_back(static_cast<char>(value >> (8 * (i - 1)) & 0xFF));
  return out;
}

std::string request(std::uint16_t type, std::uint64_t offset, std::uint32_t length) {
  return number(std::uint32_t{0x25609513}) + number(std::uint16_t{1}) + number(type) +
         number(std::uint64_t{7}) + number(offset) + number(length);
}

}  // namespace

void one(input in) {
  const std::size_t chunk_bytes = in.byte() % 64 + 1;
  CHECK(parsed_requests(in.rest(), chunk_bytes) == parsed_requests(in.rest(), SIZE_MAX));
}

std::vector<std::string> examples() {
  const auto option = [](std::uint32_t what, const std::string& data) {
    return "IHAVEOPT" + number(what) + number(static_cast<std::uint32_t>(data.size())) + data;
  };
  const std::string go = option(7, std::string(6, '\0'));
  const std::string writes = request(1, 4096, 16) + std::string(16, 'x') + request(3, 0, 0) +
                             request(6, 0, 65536) + request(0, 512, 512) + request(2, 0, 0);
  const std::string flags = number(std::uint32_t{3});
  const std::string contexts =
      option(10, number(0U) + number(1U) + number(15U) + "base:allocation");
  return {"a" + flags + option(8, "") + contexts + go + request(7, 0, 4096) + writes,
          "b" + flags + option(1, "") + writes, "c" + flags + option(2, "")};
}

}  // namespace blixard::fuzz
