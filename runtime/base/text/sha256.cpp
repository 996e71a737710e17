#include "runtime/base/text/sha256.hpp"

#include <openssl/evp.h>

#include <algorithm>

#include "messages/check.hpp"

namespace blixard {
namespace {

EVP_MD_CTX* context_of(void* p) { return static_cast<EVP_MD_CTX*>(p); }

}  // namespace

void sha2::free_context::operator()(void* context) const noexcept {
  EVP_MD_CTX_free(context_of(context));
}

sha2::sha2(std::size_t bytes) : context_(EVP_MD_CTX_new()) {
  CHECK(context_ != nullptr);
  const auto* const kind = bytes == sha512::bytes ? EVP_sha512() : EVP_sha256();
  CHECK_EQ(EVP_DigestInit_ex(context_of(context_.get()), kind, nullptr), 1);
}

void sha2::add(std::span<const char> more) {
  CHECK_EQ(EVP_DigestUpdate(context_of(context_.get()), more.data(), more.size()), 1);
}

void sha2::add_zeroes(std::uint64_t count) {
  static const std::string zeroes(64 * 1024, '\0');
  for (std::uint64_t now = 0; count > 0; count -= now) {
    now = std::min<std::uint64_t>(count, zeroes.size());
    add({zeroes.data(), static_cast<std::size_t>(now)});
  }
}

std::string sha2::end() {
  std::string out(static_cast<std::size_t>(EVP_MD_CTX_size(context_of(context_.get()))), '\0');
  CHECK_EQ(EVP_DigestFinal_ex(context_of(context_.get()),
                              reinterpret_cast<unsigned char*>(out.data()), nullptr),
           1);
  return out;
}

}  // namespace blixard
