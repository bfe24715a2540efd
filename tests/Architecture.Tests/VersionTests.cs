using System.Diagnostics;

namespace GrainKeeper.Architecture.Tests;

/// <summary>The version that builds and packages derive from git tags.</summary>
public sealed class VersionTests : IDisposable
{
    private readonly string _clone = Directory.CreateTempSubdirectory("gk-version-").FullName;

    public VersionTests()
    {
        Directory.CreateDirectory(Path.Combine(_clone, "packaging"));
        File.Copy(Path.Combine(Repository.Root, "packaging/version"), Path.Combine(_clone, "packaging/version"));
        File.Copy(Path.Combine(Repository.Root, ".gitattributes"), Path.Combine(_clone, ".gitattributes"));
    }

    [Fact]
    public void Version_is_derived_from_git_tags_and_kept_in_archives()
    {
        Assert.Equal("0.12.0-dev", Run("sh", "packaging/version"));
        Run("git", "init", "-q");
        Run("git", "add", "-A");
        Assert.Equal("0.12.0-dev.1", Commit());

        // Release candidates are ordered numerically and precede their release. Other tags are ignored.
        string[] tags = ["v1.2.3-rc.9", "v1.2.3-rc.10", "v1.2", "vnext"];
        Assert.Equal("1.2.3-rc.10 1.2.3-rc.10", Tag(tags));
        Assert.Equal("1.2.3-rc.10.dev.1", Commit());
        Assert.Equal("1.2.3 1.2.3", Tag("v1.2.3-rc.11", "v1.2.3"));
        Assert.Equal("1.3.0-dev.1", Commit());
        Assert.Equal("1.3.0-dev.2", Commit());
        Assert.Equal("1.3.0-dev.2 1.3.0-dev.2", Tag());
    }

    [Fact]
    public void Builds_sort_after_the_last_release_without_its_tag()
    {
        var withoutHistory = Run("sh", "packaging/version");
        Assert.Contains($">{withoutHistory}<", Repository.Read("Directory.Build.targets"), StringComparison.Ordinal);
        Run("git", "init", "-q");
        Run("git", "add", "-A");
        Commit();
        Tag("v0.2.0");
        Commit();
        var release = Run("git", "rev-parse", "HEAD");
        Run("sed", "-i", $"s/^released_commit=.*/released_commit={release}/", "packaging/version");
        Assert.Equal("0.11.0", Run("sh", "packaging/version"));

        Assert.Equal("0.12.0-dev.1", Commit());
        Assert.Equal("0.12.0-dev.1 0.12.0-dev", Tag());
        Run("git", "tag", "-d", "v0.2.0");
        Assert.Equal("0.12.0-dev.1 0.12.0-dev", Tag());
    }

    [Fact]
    public void Checkout_with_the_defaults_of_Windows_can_run_its_scripts()
    {
        Run("git", "init", "-q");
        Run("git", "add", "-A");
        Commit();
        Run("git", "clone", "-q", "-c", "core.autocrlf=true", ".", "windows");
        Assert.Equal("0.12.0-dev.1", Run("sh", "windows/packaging/version"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Build_on_Windows_gets_its_version_through_git()
    {
        const string Targets = "Directory.Build.targets";
        File.Copy(Path.Combine(Repository.Root, Targets), Path.Combine(_clone, Targets));
        Run("git", "init", "-q");
        Commit();
        Assert.Equal("0.12.0-dev.1", Run(
            "env", "-u", "ReleaseVersion", "dotnet", "msbuild", Targets, "-t:DecideVersion",
            "-p:OS=Windows_NT", "-getProperty:PackageVersion"));
    }

    // Servers would refuse the client as too old.
    [Fact]
    [Trait("Tier", "Full")]
    public void Version_of_a_program_that_references_the_client_project_does_not_replace_ours() =>
        Assert.Equal("1.2.3", Run(
            "dotnet", "msbuild", Path.Combine(Repository.Root, "src/Client/Library"), "-t:GetAssemblyVersion",
            "-p:Version=0.3.1;InformationalVersion=0.3.2;ReleaseVersion=1.2.3", "-getProperty:InformationalVersion"));

    [Theory]
    [Trait("Tier", "Full")]
    [InlineData("Release", "linux-x64", "true")]
    [InlineData("Release", "osx-arm64", "false")]
    [InlineData("Debug", "linux-x64", "false")]
    public void Lock_file_of_the_server_applies_only_where_it_fits(string configuration, string sdk, string isLocked) =>
        Assert.Equal(isLocked, Run(
            "dotnet", "msbuild", Path.Combine(Repository.Root, "src/Silo"), "-getProperty:RestoreLockedMode",
            $"-p:CI=true;Configuration={configuration};NETCoreSdkPortableRuntimeIdentifier={sdk}"));

    public void Dispose() => Directory.Delete(_clone, recursive: true);

    private string Commit()
    {
        Run("git", "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgSign=false", "commit", "-q", "--allow-empty", "-m", "Change");
        return Run("sh", "packaging/version");
    }

    /// <returns>The version of the clone, and that of an archive of it.</returns>
    private string Tag(params string[] names)
    {
        foreach (var name in names)
        {
            Run("git", "-c", "tag.gpgSign=false", "tag", name);
        }

        return Run("sh", "packaging/version") + " " + Run("sh", "-c", "mkdir archive && git archive HEAD | tar -x -C archive && sh archive/packaging/version && rm -r archive");
    }

    private string Run(string program, params string[] arguments)
    {
        using var process = Process.Start(new ProcessStartInfo(program, arguments) { WorkingDirectory = _clone, RedirectStandardOutput = true })!;
        var output = process.StandardOutput.ReadToEnd();
        process.WaitForExit();
        Assert.Equal(0, process.ExitCode);
        return output.Trim();
    }
}
