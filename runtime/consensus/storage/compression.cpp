#include "runtime/consensus/storage/compression.hpp"

#include <algorithm>

#include "messages/check.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/storage/bytes.hpp"
#include "runtime/consensus/storage/zstd_context.hpp"

namespace blixard::storage {
namespace {

constexpr std::uint64_t packed_magic = 0x314B434150584C42;  // "BLXPACK1"
constexpr std::size_t packed_head_bytes = 16;
// Start small: the output space is zeroed before use, and most calls produce little or no output.
constexpr std::size_t initial_output_bytes = 4096;

bool is_packed(const slice& data) noexcept {
  return data.size() >= packed_head_bytes && get<std::uint64_t>(data.data()) == packed_magic;
}

}  // namespace

struct packer::stream {
  pooled_compressor context;
};

packer::packer(int level) : stream_(std::make_unique<stream>()), out_(packed_head_bytes) {
  CHECK(!ZSTD_isError(
      ZSTD_CCtx_setParameter(stream_->context.get(), ZSTD_c_compressionLevel, level)));
  CHECK(!ZSTD_isError(ZSTD_CCtx_setParameter(stream_->context.get(), ZSTD_c_checksumFlag, 1)));
}
packer::~packer() = default;

void packer::run(std::span<const std::byte> bytes, bool last) {
  ZSTD_inBuffer in{bytes.data(), bytes.size(), 0};
  const auto mode = last ? ZSTD_e_end : ZSTD_e_continue;
  for (std::size_t space = initial_output_bytes;;
       space = std::min(2 * space, ZSTD_CStreamOutSize())) {
    const auto filled = out_.size();
    out_.resize(filled + space);
    ZSTD_outBuffer out{out_.data() + filled, out_.size() - filled, 0};
    const auto left = ZSTD_compressStream2(stream_->context.get(), &out, &in, mode);
    CHECK(!ZSTD_isError(left));
    out_.resize(filled + out.pos);
    if (last ? left == 0 : in.pos == in.size) return;
  }
}

void packer::add(std::span<const std::byte> bytes) {
  CHECK(stream_ != nullptr);
  raw_bytes_ += bytes.size();
  run(bytes, false);
}

slice packer::finish() {
  CHECK(stream_ != nullptr);
  run({}, true);
  stream_.reset();
  put(out_.data(), packed_magic);
  put(out_.data() + 8, raw_bytes_);
  auto all = slice::copy_of(std::span<const std::byte>{out_});
  out_ = {};
  return all;
}

std::uint64_t raw_size(const slice& data) noexcept {
  return is_packed(data) ? get<std::uint64_t>(data.data() + 8) : data.size();
}

result<slice> unpack(const slice& data) {
  if (!is_packed(data)) return data;
  const auto raw = raw_size(data);
  if (raw > limits::snapshot_max_bytes)
    return fail(storage_errc::corrupt, "a compressed snapshot exceeds the maximum size");
  auto out = buffer::make(std::max<std::uint64_t>(raw, 1));
  const auto size =
      ZSTD_decompressDCtx(pooled_decompressor{}.get(), out->data(), raw,
                          data.data() + packed_head_bytes, data.size() - packed_head_bytes);
  if (ZSTD_isError(size) || size != raw)
    return fail(storage_errc::corrupt, "a compressed snapshot is damaged");
  if (raw == 0) return slice{};
  const auto* begin = out->data();
  return slice{std::move(out), begin, raw};
}

}  // namespace blixard::storage
