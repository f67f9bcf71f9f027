# Publishes a release for a tag such as v0.4.0. `cargo packages` builds the files; see docs/install.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      # The Dockerfile's build image, so that both link the same glibc.
      image: rust:1.95.0-bookworm
      # Docker's default profile blocks io_uring, which the training run for PGO needs.
      options: --security-opt seccomp=unconfined
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup toolchain install
          version=$(cargo pkgid --package ringmain | sed 's/.*[#@]//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version"
            exit 1
          fi
      - name: Install the cross compiler, and the current glibc and CAs
        run: |
          sed --in-place 's/^Types: deb$/Types: deb deb-src/' /etc/apt/sources.list.d/debian.sources
          dpkg --add-architecture arm64
          apt-get --quiet update
          apt-get --quiet --yes --no-install-recommends install \
            libc6-dev libc6-dev:arm64 ca-certificates gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
      - name: Build the packages, the host's with profile-guided optimization
        run: |
          binary=$(packaging/build-pgo)
          cargo packages --binary "$binary" --arch arm64
      - name: Add the source of glibc, as its license requires
        run: packaging/add-glibc-source
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages/
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - name: Push the image and create the release
        run: |
          version=${GITHUB_REF_NAME#v}
          tags=("$version")
          flags=()
          if [[ $version == *-* ]]; then flags+=(--prerelease); else tags+=(latest); fi
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          for tag in "${tags[@]}"; do
            skopeo copy --all --preserve-digests "oci-archive:ringmain-$version.oci.tar" "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
          done
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Ringmain $version" "${flags[@]}" \
            --notes "See [the changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ./*
