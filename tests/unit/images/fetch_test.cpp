// Tests fetching a file from another node, which the test fakes. Data that is already present is
// not requested again, and the result is verified by its hash.
#include <gtest/gtest.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <thread>
#include <vector>

#include "runtime/images/fetch.hpp"
#include "tests/unit/client/fake_node.hpp"

namespace blixard::images {
namespace {

namespace fs = std::filesystem;

struct fetch_test : ::testing::Test {
  fs::path path = fs::temp_directory_path() / ("blixard-fetch." + std::to_string(::getpid()));
  client::test::fake_node other;
  std::string content;   // the file on the other node
  std::string expected;  // its sha256
  std::vector<std::uint64_t> requested_offsets;

  void SetUp() override {
    for (int i = 0; content.size() < 5 * fetch_chunk_bytes + 1000; ++i)
      content += std::to_string(i);
    expected = hash_of(content);
  }
  void TearDown() override { fs::remove(path); }

  std::string hash_of(const std::string& text) const {
    put(text);
    return hash_file(path.string(), [](std::uint64_t) { return true; }).value();
  }
  void put(const std::string& text) const {
    std::ofstream(path, std::ios::binary | std::ios::trunc) << text;
  }
  [[nodiscard]] std::string local_content() const {
    std::ifstream in(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), {}};
  }
  void serve() {
    other.turn();
    for (; !other.requests.empty(); other.requests.pop_front()) {
      const auto& r = other.requests.front();
      const auto read = r.query().file_read();
      requested_offsets.push_back(read.offset());
      pb::Answer a;
      a.mutable_piece()->set_offset(read.offset());
      a.mutable_piece()->set_data(content.substr(read.offset(), read.bytes()));
      a.mutable_piece()->set_total(content.size());
      other.answer(r, a);
    }
  }
  checked run_fetch(const progress_fn& progress = [](std::uint64_t) { return true; }) {
    checked result;
    std::atomic<bool> finished{false};
    std::thread fetches{[&] {
      result = fetch({.hash = expected,
                      .bytes = content.size(),
                      .nodes = {other.where()},
                      .cluster = {},
                      .tls = nullptr},
                     path.string(), progress);
      finished = true;
    }};
    while (!finished) serve();
    fetches.join();
    return result;
  }
};

TEST_F(fetch_test, resumes_a_partial_download) {
  put(content.substr(0, 2 * fetch_chunk_bytes + 17));
  ASSERT_TRUE(run_fetch());
  EXPECT_EQ(local_content(), content);
  EXPECT_EQ(*std::ranges::min_element(requested_offsets), 2 * fetch_chunk_bytes);
}

TEST_F(fetch_test, verifies_a_file_with_holes_after_a_cancelled_attempt) {
  content.insert(fetch_chunk_bytes + 5, 3 * fetch_chunk_bytes, '\0');
  content.append(2 * fetch_chunk_bytes, '\0');
  expected = hash_of(content);
  put(content.substr(0, fetch_chunk_bytes));
  EXPECT_EQ(run_fetch([](std::uint64_t) { return false; }).error().code, errc::unavailable);
  ASSERT_TRUE(run_fetch());
  EXPECT_EQ(local_content(), content);
}

TEST_F(fetch_test, deletes_the_file_if_the_hash_does_not_match) {
  put({});
  content[fetch_chunk_bytes + 3] ^= 1;  // a bit flip on the other node's disk
  const auto got = run_fetch();
  ASSERT_FALSE(got);
  EXPECT_EQ(got.error().code, errc::conflict);
  EXPECT_FALSE(fs::exists(path)) << "the next attempt must start from scratch";
}

}  // namespace
}  // namespace blixard::images
