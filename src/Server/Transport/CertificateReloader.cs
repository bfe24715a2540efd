using System.Security.Cryptography;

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

    private void ReloadIfChanged()
    {
        Volatile.Write(ref _checkedAt, _time.GetTimestamp());
        try
        {
            // The content is compared, not the modification time: containers receive secrets through links, and the times of links never change.
            var digest = Digest();
            if (digest.AsSpan().SequenceEqual(_seen))
            {
                return;
            }

            // The digest is stored after the load, so that a temporary failure is retried at the next check.
            _current = _load();
            _seen = digest;
            _problem = null;
            _logger.LogInformation("Certificates: {Files} have changed, and are used for new connections.", string.Join(", ", _files));
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            if (_problem != e.Message)
            {
                _problem = e.Message;
                _logger.LogWarning("Certificates: {Files} have changed, but cannot be used: {Problem}. The previous ones remain in use.", string.Join(", ", _files), e.Message);
            }
        }
    }

    private byte[] Digest()
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        foreach (var file in _files)
        {
            hash.AppendData(SHA256.HashData(File.ReadAllBytes(file)));
        }

        return hash.GetHashAndReset();
    }
}
