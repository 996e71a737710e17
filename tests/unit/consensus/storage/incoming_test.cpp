// Tests the storage of a partially received snapshot, and the compression of snapshot data.
#include "runtime/consensus/storage/incoming.hpp"

#include "runtime/consensus/storage/compression.hpp"
#include "tests/unit/consensus/storage/support.hpp"

namespace blixard::storage::test {
namespace {

constexpr std::size_t chunk = 3000;
const std::string path = "data/snap/incoming";

incoming_name name_of(const blixard::snapshot& s) {
  return {s.index, s.term, s.data.size(), 0x1234567890ABCDEF};
}

/// Stores the first `chunks` chunks of `s`.
void keep(store& disk, const blixard::snapshot& s, std::size_t chunks) {
  for (std::size_t i = 0; i < chunks; ++i) {
    const auto kept =
        disk.store_incoming_chunk(name_of(s), i * chunk, s.data.bytes().subspan(i * chunk, chunk));
    ASSERT_TRUE(kept) << kept.error().message;
  }
}

void expect_prefix(const recovery& found, const blixard::snapshot& s, std::size_t at_least) {
  ASSERT_TRUE(found.incoming);
  EXPECT_EQ(found.incoming->name, name_of(s));
  EXPECT_GE(found.incoming->received, at_least);
  ASSERT_LE(found.incoming->received, s.data.size());
  EXPECT_EQ(std::memcmp(found.incoming->data->data(), s.data.data(), found.incoming->received), 0);
}

TEST(incoming, a_restarted_process_finds_the_received_data_and_appends_to_it) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  keep(*open(files).disk, s, 4);
  {
    auto again = open(files);
    expect_prefix(again.found, s, 4 * chunk);
    const auto more = again.disk->store_incoming_chunk(name_of(s), 4 * chunk,
                                                       s.data.bytes().subspan(4 * chunk, chunk));
    ASSERT_TRUE(more) << more.error().message;
  }
  expect_prefix(open(files).found, s, 5 * chunk);
}

TEST(incoming, a_power_cut_leaves_a_prefix_of_the_snapshot) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  auto opened = open(files);
  const auto before = files.pending();
  keep(*opened.disk, s, 4);
  for (std::size_t n = before; n <= files.pending(); ++n) {
    sim_disk after = files;
    after.crash_keeping_first(n);
    const auto found = open(after).found;
    EXPECT_FALSE(found.corrupt);
    if (found.incoming) expect_prefix(found, s, 0);
  }
}

TEST(incoming, every_flipped_bit_leaves_a_prefix_or_nothing) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  keep(*open(files).disk, s, 2);
  const auto content = read_file(files, path);
  ASSERT_TRUE(content);
  for (std::size_t bit = 0; bit < content->size() * 8; bit += 7) {
    sim_disk damaged = files;
    auto bad = *content;
    bad[bit / 8] ^= static_cast<std::byte>(1U << (bit % 8));
    auto handle = damaged.open(path, open_mode::create_new);
    ASSERT_TRUE((*handle)->pwrite(bad, 0));
    handle->reset();
    const auto found = open(damaged).found;
    EXPECT_FALSE(found.corrupt);
    if (found.incoming) expect_prefix(found, s, 0);
  }
}

TEST(incoming, non_contiguous_data_is_ignored_and_offset_0_starts_over) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  const auto t = make_snapshot(60, 2, 10 * chunk);
  auto opened = open(files);
  keep(*opened.disk, s, 2);
  ASSERT_TRUE(
      opened.disk->store_incoming_chunk(name_of(s), 5 * chunk, s.data.bytes().first(chunk)));
  ASSERT_TRUE(
      opened.disk->store_incoming_chunk(name_of(t), 2 * chunk, t.data.bytes().first(chunk)));
  opened.disk.reset();
  opened = open(files);
  expect_prefix(opened.found, s, 2 * chunk);
  EXPECT_EQ(opened.found.incoming->received, 2 * chunk);
  keep(*opened.disk, t, 1);
  opened.disk.reset();
  const auto found = open(files).found;
  expect_prefix(found, t, chunk);
}

TEST(incoming, is_deleted_when_a_snapshot_is_installed_and_ignored_if_outdated) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  auto opened = open(files);
  keep(*opened.disk, s, 2);
  persist(*opened.disk, {}, hard(2, 0, 50), &s);
  EXPECT_FALSE(*files.exists(path));
  keep(*opened.disk, s, 1);
  opened.disk.reset();
  EXPECT_FALSE(open(files).found.incoming);
}

TEST(incoming, is_discarded_on_a_full_disk_and_the_store_keeps_working) {
  sim_disk files;
  const auto s = make_snapshot(50, 2, 10 * chunk);
  auto opened = open(files);
  keep(*opened.disk, s, 2);
  files.fail_write(1, ENOSPC);
  const auto refused = opened.disk->store_incoming_chunk(name_of(s), 2 * chunk,
                                                         s.data.bytes().subspan(2 * chunk, chunk));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, storage_errc::no_space);
  persist(*opened.disk, make_entries(1, 3, 1), hard(1, 0, 0));
  opened.disk.reset();
  EXPECT_FALSE(open(files).found.incoming);
}

// ---------------------------------------------------------------- packing

slice packed(const slice& raw, std::size_t chunk_size) {
  packer p;
  for (std::size_t at = 0; at < raw.size(); at += chunk_size)
    p.add(raw.bytes().subspan(at, std::min(chunk_size, raw.size() - at)));
  return p.finish();
}

TEST(packing, compresses_and_round_trips_with_any_chunk_size) {
  const auto raw = make_entry(1, 1, 300'000).data;
  for (const std::size_t chunk_size : {std::size_t{7}, std::size_t{64'000}, raw.size()}) {
    const auto small = packed(raw, chunk_size);
    EXPECT_LT(small.size(), raw.size() / 4);
    const auto back = unpack(small);
    ASSERT_TRUE(back) << back.error().message;
    EXPECT_EQ(*back, raw);
  }
  const auto nothing = unpack(packed({}, 1));
  ASSERT_TRUE(nothing);
  EXPECT_TRUE(nothing->empty());
}

TEST(packing, unpack_returns_uncompressed_data_unchanged) {
  const auto raw = make_entry(1, 1, 5000).data;
  EXPECT_EQ(*unpack(raw), raw);
  EXPECT_TRUE(unpack({})->empty());
}

TEST(packing, bit_flips_and_truncations_after_the_magic_number_are_detected) {
  const auto raw = make_entry(1, 1, 20'000).data;
  const auto good = packed(raw, 1000);
  for (std::size_t bit = 8 * 8; bit < good.size() * 8; ++bit) {
    auto bad = std::string{good.text()};
    bad[bit / 8] = static_cast<char>(bad[bit / 8] ^ (1 << (bit % 8)));
    const auto back = unpack(slice::copy_of(bad));
    EXPECT_TRUE(!back || *back == raw) << "bit " << bit;  // zstd ignores some bits
  }
  for (std::size_t size = 16; size < good.size(); ++size)
    EXPECT_FALSE(unpack(good.sub(0, size))) << size;
}

TEST(packing, an_impossible_size_is_refused_before_memory_is_allocated) {
  auto bad = std::string{packed(make_entry(1, 1, 500).data, 500).text()};
  bad[15] = 0x7F;
  EXPECT_FALSE(unpack(slice::copy_of(bad)));
}

}  // namespace
}  // namespace blixard::storage::test
