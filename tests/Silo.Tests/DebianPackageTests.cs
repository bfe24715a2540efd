namespace GrainKeeper.Silo.Tests;

/// <summary>
/// Tests the maintainer scripts of the Debian package, which dpkg runs in a separate root directory. Only <c>systemctl</c> and the commands
/// that need the user <c>grainkeeper</c> are replaced.
/// </summary>
[System.Runtime.Versioning.UnsupportedOSPlatform("windows")]
[Trait("Tier", "Full")]
public sealed class DebianPackageTests : IDisposable
{
    private const UnixFileMode Executable = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private readonly TemporaryDirectory _folder = new();

    public DebianPackageTests()
    {
        foreach (var directory in new[] { "run/systemd/system", "var/lib/dpkg/info", "var/lib/dpkg/updates", "usr/sbin" })
        {
            Directory.CreateDirectory(InRoot(directory));
        }

        File.WriteAllText(InRoot("var/lib/dpkg/status"), string.Empty);
        Directory.CreateDirectory(_folder.Below("bin"));
        WriteScript(_folder.Below("bin/adduser"), "true");
        WriteScript(_folder.Below("bin/install"), "true");
        WriteScript(_folder.Below("bin/chgrp"), """[ -e "$2" ]""");
        WriteScript(_folder.Below("bin/systemctl"), """
            program=$(cat "$DPKG_ROOT/usr/lib/grainkeeper/program" 2>/dev/null || true)
            case "$*" in
              *is-active*) state=$(cat "$DPKG_ROOT/running" 2>/dev/null || echo inactive); echo "$state"; [ "$state" = active ] ;;
              *is-enabled*) echo disabled ;;
              *stop*) rm -f "$DPKG_ROOT/running"; echo "stop $program" >>"$DPKG_ROOT/calls" ;;
              *start*) echo active >"$DPKG_ROOT/running"; echo "start $program" >>"$DPKG_ROOT/calls" ;;
            esac
            """);
    }

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("active")]
    [InlineData("activating")]
    public async Task Upgrade_stops_running_server_before_unpacking_and_starts_it_afterwards(string state)
    {
        await InstallAsync("1");
        Assert.False(File.Exists(InRoot("calls")), "a new server was started");
        File.WriteAllText(InRoot("running"), state);
        await InstallAsync("2");
        Assert.Equal(["stop 1", "start 2"], File.ReadLines(InRoot("calls")));
    }

    [Fact]
    public async Task New_configuration_mentions_explicit_founding_and_an_upgrade_keeps_it()
    {
        await InstallAsync("1");
        var first = File.ReadAllText(InRoot("etc/grainkeeper/zoo.cfg"));
        Assert.EndsWith("\n#explicitFounding=true\n", first, StringComparison.Ordinal);
        await InstallAsync("2");
        Assert.Equal(first, File.ReadAllText(InRoot("etc/grainkeeper/zoo.cfg")));
    }

    [Fact]
    public async Task Upgrade_leaves_stopped_server_stopped_and_deleted_configuration_deleted()
    {
        await InstallAsync("1");
        File.Delete(InRoot("etc/grainkeeper/zoo.cfg"));
        await InstallAsync("2");
        Assert.Equal("2", File.ReadAllText(InRoot("usr/lib/grainkeeper/program")));
        Assert.False(File.Exists(InRoot("etc/grainkeeper/zoo.cfg")));
        Assert.False(File.Exists(InRoot("calls")));
    }

    [Fact]
    public async Task Server_runs_again_with_old_program_after_failed_upgrade()
    {
        await InstallAsync("1");
        File.WriteAllText(InRoot("running"), "active");
        await Assert.ThrowsAnyAsync<Exception>(() => InstallAsync("2", isDamaged: true));
        Assert.Equal(["stop 1", "start 1"], File.ReadLines(InRoot("calls")));
    }

    [Fact]
    public async Task Maintainer_scripts_start_and_stop_nothing_when_policy_forbids_it()
    {
        WriteScript(InRoot("usr/sbin/policy-rc.d"), "exit 101");
        await InstallAsync("1");
        File.WriteAllText(InRoot("running"), "active");
        await InstallAsync("2");
        await DpkgAsync("--remove", "grainkeeper");
        Assert.False(File.Exists(InRoot("calls")));
    }

    private static void WriteScript(string path, string text)
    {
        File.WriteAllText(path, $"#!/bin/sh\n{text}\n");
        File.SetUnixFileMode(path, Executable);
    }

    private string InRoot(string path) => _folder.Below($"root/{path}");

    /// <summary>Installs a package with the scripts, the configuration, and a program that contains only its version.</summary>
    private async Task InstallAsync(string version, bool isDamaged = false)
    {
        var package = _folder.Below(version);
        foreach (var directory in new[] { "DEBIAN", "etc/grainkeeper", "usr/lib/grainkeeper" })
        {
            Directory.CreateDirectory(Path.Combine(package, directory));
        }

        foreach (var script in new[] { "preinst", "postinst", "prerm", "postrm" })
        {
            var path = Path.Combine(package, "DEBIAN", script);
            File.WriteAllText(path, Repository.Read($"packaging/debian/{script}"));
            File.SetUnixFileMode(path, Executable | UnixFileMode.GroupRead | UnixFileMode.GroupExecute | UnixFileMode.OtherRead | UnixFileMode.OtherExecute);
        }

        File.WriteAllText(
            Path.Combine(package, "DEBIAN/control"),
            Repository.Read("packaging/debian/control").Replace("@VERSION@", version, StringComparison.Ordinal).Replace("@ARCHITECTURE@", "all", StringComparison.Ordinal).Replace("@SIZE@", "1", StringComparison.Ordinal));
        File.WriteAllText(Path.Combine(package, "DEBIAN/conffiles"), "/etc/grainkeeper/zoo.cfg\n");
        File.WriteAllText(Path.Combine(package, "etc/grainkeeper/zoo.cfg"), Repository.Read("packaging/debian/zoo.cfg"));
        File.WriteAllText(Path.Combine(package, "usr/lib/grainkeeper/program"), version);
        await ChildProcess.RunAsync("dpkg-deb", ["--root-owner-group", "--build", package, package + ".deb"]);
        if (isDamaged)
        {
            using var file = File.OpenWrite(package + ".deb");
            file.SetLength(file.Length - 100);
        }

        await DpkgAsync("--install", package + ".deb");
    }

    private Task<string> DpkgAsync(string action, string what) => ChildProcess.RunAsync(
        "dpkg",
        [$"--root={_folder.Below("root")}", "--force-script-chrootless", "--force-not-root", "--force-depends", action, what],
        environment: [("PATH", $"{_folder.Below("bin")}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"), ("DEBIAN_FRONTEND", "noninteractive")]);
}
