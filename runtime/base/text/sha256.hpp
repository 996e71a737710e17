// Incremental SHA-256 and SHA-512, with the same results as `sha256sum` and `sha512sum`.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>

namespace blixard {

/// The common base class of sha256 and sha512.
class sha2 {
 public:
  void add(std::span<const char> more);
  void add_zeroes(std::uint64_t count);
  /// Returns the digest as raw bytes (32 or 64). Call it only once.
  [[nodiscard]] std::string end();

 protected:
  explicit sha2(std::size_t bytes);

 private:
  struct free_context {
    void operator()(void* context) const noexcept;
  };
  std::unique_ptr<void, free_context> context_;
};

class sha256 : public sha2 {
 public:
  static constexpr std::size_t bytes = 32;
  sha256() : sha2(bytes) {}
};

class sha512 : public sha2 {
 public:
  static constexpr std::size_t bytes = 64;
  sha512() : sha2(bytes) {}
};

}  // namespace blixard
