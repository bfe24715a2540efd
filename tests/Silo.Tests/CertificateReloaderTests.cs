using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the renewal of certificates while a server is running.</summary>
public sealed class CertificateReloaderTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly FakeTimeProvider _clock = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void Changed_certificate_files_are_reloaded_and_invalid_ones_are_ignored()
    {
        var loads = 0;
        Write("first");
        var renewed = new CertificateReloader<string>(Load, [Path.Combine(_directory.Path, "file"), null], _clock, NullLogger.Instance);
        Assert.Equal("first", AfterAPause());

        Write("second");
        Assert.Equal("first", renewed.Current);
        Assert.Equal("second", AfterAPause());
        Write("damaged");
        Assert.Equal("second", AfterAPause());
        File.Delete(Path.Combine(_directory.Path, "file"));
        Assert.Equal("second", AfterAPause());
        Write("third");
        Assert.Equal("third", AfterAPause());
        Assert.Equal("third", AfterAPause());
        Assert.Equal(4, loads);

        string AfterAPause()
        {
            _clock.Advance(TimeSpan.FromSeconds(CertificateReloader<string>.Pause / 1_000));
            return renewed.Current;
        }

        string Load()
        {
            loads++;
            var text = File.ReadAllText(Path.Combine(_directory.Path, "file"));
            return text == "damaged" ? throw new System.Security.Cryptography.CryptographicException("no certificate") : text;
        }
    }

    [Fact]
    public void Reload_is_retried_after_a_temporary_failure()
    {
        var file = Path.Combine(_directory.Path, "file");
        var fails = false;
        Write("first");
        var renewed = new CertificateReloader<string>(() => fails ? throw new IOException("Too many open files") : File.ReadAllText(file), [file], _clock, NullLogger.Instance);

        Write("second");
        fails = true;
        _clock.Advance(TimeSpan.FromSeconds(CertificateReloader<string>.Pause / 1_000));
        Assert.Equal("first", renewed.Current);

        fails = false;
        _clock.Advance(TimeSpan.FromSeconds(CertificateReloader<string>.Pause / 1_000));
        Assert.Equal("second", renewed.Current);
    }

    [Fact]
    public void Unexpected_exception_of_a_reload_keeps_the_previous_state()
    {
        var file = _directory.Below("file");
        Write("first");
        var renewed = new CertificateReloader<string>(
            () => File.ReadAllText(file)[..5], [file], _clock, NullLogger.Instance);

        Write(string.Empty);
        _clock.Advance(TimeSpan.FromMinutes(1));
        Assert.Equal(("first", true), (renewed.Current, renewed.Problem is not null));
    }

    // Replaces the file like kubelet: the path is a permanent link that leads through a second link, and that one is replaced.
    private void Write(string text)
    {
        var version = Directory.CreateDirectory(_directory.Below(Guid.NewGuid().ToString())).FullName;
        File.WriteAllText(Path.Combine(version, "file"), text);
        if (Directory.Exists(_directory.Below("data")))
        {
            Directory.Delete(_directory.Below("data"));
        }

        File.CreateSymbolicLink(_directory.Below("data"), version);
        if (new FileInfo(_directory.Below("file")).LinkTarget is null)
        {
            File.CreateSymbolicLink(_directory.Below("file"), Path.Combine("data", "file"));
        }
    }
}
