# A tag v1.2.3 becomes a release: archives, packages, checksums, an image, a Helm chart, and the
# Homebrew formula in the tap.
# Nothing is published before all of it is built. docs/how-to/deploy.md tells how each is installed.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: write, packages: write}
jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 240 # both parts of CI, with empty caches, and then the builds
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - name: Check the tag and the token
        run: |
          number=${GITHUB_REF_NAME%%-*} # without the suffix of a pre-release
          grep -qxF "var version = \"$number\"" cmd/walrelay/version.go ||
            { echo "cmd/walrelay/version.go does not have the tag's number, $number"; exit 1; }
          [ "$number" != "$GITHUB_REF_NAME" ] || [ -n "$TAP_TOKEN" ] ||
            { echo "the secret TAP_TOKEN is missing: it writes to walrelay/homebrew-tap"; exit 1; }
        env: {TAP_TOKEN: "${{ secrets.TAP_TOKEN }}"}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - name: promtool, for the alert rules
        run: sudo apt-get update -q && sudo apt-get install -yq --no-install-recommends prometheus
      - name: All that holds for a change holds for a release, and the newest Go has no known vulnerability
        run: bash .ci/run && bash .ci/run extended
        env: {WALRELAY_REQUIRE_VULN: "1"}
      - name: Build the archives, packages and checksums
        run: deploy/release "$GITHUB_REF_NAME"
      - name: Build the image, and publish it
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          tags=(--tag "$image:${GITHUB_REF_NAME#v}")
          case $GITHUB_REF_NAME in *-*) ;; *) tags+=(--tag "$image:latest") ;; esac
          docker buildx create --use
          build=(docker buildx build --file deploy/Dockerfile --build-arg VERSION="$GITHUB_REF_NAME")
          go=$(go env GOVERSION) # the one that has passed the checks above
          build+=(--build-arg GO_VERSION="${go#go}")
          "${build[@]}" --load --tag walrelay .
          docker run --rm --read-only walrelay version
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          "${build[@]}" --platform linux/amd64,linux/arm64 --push "${tags[@]}" .
        env: {GH_TOKEN: "${{ github.token }}"}
      - name: Publish the Helm chart
        run: |
          version=${GITHUB_REF_NAME#v}
          helm package deploy/helm --version "$version" --app-version "$version" --destination "$RUNNER_TEMP"
          echo "$GH_TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          helm push "$RUNNER_TEMP/walrelay-$version.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
        env: {GH_TOKEN: "${{ github.token }}"}
      - name: Publish the release
        run: |
          case $GITHUB_REF_NAME in *-*) kind=(--prerelease) ;; *) kind=(--latest) ;; esac
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --generate-notes "${kind[@]}"
        env: {GH_TOKEN: "${{ github.token }}"}
      # The tap is a repository of its own, so it needs a token that may write there.
      - name: Publish the Homebrew formula
        if: ${{ !contains(github.ref_name, '-') }}
        run: |
          git clone --depth 1 "https://x-access-token:$TAP_TOKEN@github.com/walrelay/homebrew-tap" tap
          mkdir -p tap/Formula
          cp dist/walrelay.rb tap/Formula/
          cd tap
          git add Formula/walrelay.rb
          git -c user.name=release -c user.email=release@users.noreply.github.com commit -m "walrelay ${GITHUB_REF_NAME#v}"
          git push
        env: {TAP_TOKEN: "${{ secrets.TAP_TOKEN }}"}
