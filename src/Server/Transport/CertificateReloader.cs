using System.Security.Cryptography;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Holds an object that is loaded from certificate files, and reloads it when they change, so that certificates can be renewed while the
/// server is running. The files are checked at the start of a handshake, at most once per <see cref="Pause"/>.
/// </summary>
/// <typeparam name="T">The type of the object.</typeparam>
internal sealed class CertificateReloader<T>
    where T : class
{
    /// <summary>The minimum interval between two checks of the files in ms.</summary>
    public const int Pause = 5_000;

    private readonly Func<T> _load;
    private readonly string[] _files;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private readonly Lock _gate = new();
    private volatile T _current;
    private byte[] _seen;
    private long _checkedAt;
    private string? _problem;

    /// <param name="load">Loads the object.</param>
    /// <param name="files">The files from which it is loaded.</param>
    /// <param name="time">The clock.</param>
    /// <param name="logger">Receives messages about changed files, and about files that cannot be used.</param>
    /// <exception cref="CryptographicException">A file is invalid.</exception>
    /// <exception cref="IOException">A file cannot be read.</exception>
    public CertificateReloader(Func<T> load, IEnumerable<string?> files, TimeProvider time, ILogger logger)
    {
        (_load, _files, _time, _logger) = (load, [.. files.OfType<string>()], time, logger);
        _checkedAt = time.GetTimestamp();
        _seen = Digest();
        _current = load();
    }

    /// <summary>
    /// Receives the object in use and a newly loaded one, and replaces invalid parts of the new one by those in use.
    /// Returns the reason if it has done so. The files are then loaded again at each check.
    /// </summary>
    public Func<T, T, string?>? KeepValidParts { get; init; }

    /// <summary>
    /// Returns a copy of the object in use with a newly loaded trust store. Called after a failed load, so that an
    /// unusable key store does not delay a revocation.
    /// </summary>
    public Func<T, T>? WithNewTrust { get; init; }

    /// <summary>Why the files could not be used at the last check; null if they are in use.</summary>
    public string? Problem => _problem;

    /// <summary>The object for the present content of the files.</summary>
    public T Current
    {
        get
        {
            if (_time.GetElapsedTime(Volatile.Read(ref _checkedAt)).TotalMilliseconds >= Pause && _gate.TryEnter())
            {
                try
                {
                    ReloadIfChanged();
                }
                finally
                {
                    _gate.Exit();
                }
            }

            return _current;
        }
    }

    /// <summary>Like <see cref="Current"/>, but checks the files even if the pause has not ended.</summary>
    public T Refresh()
    {
        lock (_gate)
        {
            ReloadIfChanged();
            return _current;
        }
    }

    private void ReloadIfChanged()
    {
        Volatile.Write(ref _checkedAt, _time.GetTimestamp());
        try
        {
            // The content is compared, not the modification time: containers receive secrets through links, and the times of links never change.
            var digest = Digest();
            if (digest.AsSpan().SequenceEqual(_seen) && _problem is null)
            {
                return;
            }

            // The digest is stored after the load, so that a temporary failure is retried at the next check.
            var loaded = _load();
            var problem = KeepValidParts?.Invoke(_current, loaded);
            _current = loaded;
            if (problem is not null)
            {
                Report(problem);
                return;
            }

            _seen = digest;
            _problem = null;
            _logger.LogInformation("Certificates: {Files} have changed, and are used for new connections.", string.Join(", ", _files));
        }
        catch (Exception e)
        {
            ReloadTrust();
            Report(e.Message);
        }
    }

    private void ReloadTrust()
    {
        try
        {
            if (WithNewTrust?.Invoke(_current) is { } loaded)
            {
                KeepValidParts?.Invoke(_current, loaded);
                _current = loaded;
            }
        }
        catch (Exception)
        {
            // The caller reports the first unusable file.
        }
    }

    private void Report(string problem)
    {
        if (_problem != problem)
        {
            _problem = problem;
            _logger.LogWarning(
                "Certificates: {Files} have changed, but cannot be used: {Problem}. The previous ones remain in use.",
                string.Join(", ", _files),
                problem);
        }
    }

    private byte[] Digest()
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        foreach (var file in _files)
        {
            hash.AppendData(LimitedFile.Hash(file));
        }

        return hash.GetHashAndReset();
    }
}
