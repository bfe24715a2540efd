using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Transport;

/// <summary>Downloads the revocation lists that trusted certificates name, and keeps them. Thread-safe.</summary>
/// <remarks>
/// A download has limits of 3 s and 16 MiB. If it fails, the last list applies until it expires or the server restarts.
/// </remarks>
/// <param name="time">The clock.</param>
/// <param name="timeout">The time limit of a download.</param>
internal sealed class RevocationListCache(TimeProvider time, TimeSpan timeout)
{
    /// <summary>The minimum interval between two downloads from one address.</summary>
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(30);

    private const int MaxBytes = 16 * 1024 * 1024;
    private const int MaxAddresses = 256;

    private readonly ConcurrentDictionary<(string Address, string Issuer), Entry> _entries = new();

    public static RevocationListCache Shared { get; } = new(TimeProvider.System, TimeSpan.FromSeconds(3));

    public DateTimeOffset Now => time.GetUtcNow();

    /// <summary>
    /// Returns the issuer's newest list from an address, and why the last download failed. The calling thread
    /// downloads it if that is due, because the validation of a certificate in a handshake is synchronous.
    /// </summary>
    public (RevocationList? List, string? Failure) Get(string address, X509Certificate2 issuer)
    {
        if (_entries.Count > MaxAddresses)
        {
            _entries.Clear();
        }

        var key = (address, issuer.GetCertHashString(HashAlgorithmName.SHA256));
        var entry = _entries.GetOrAdd(key, _ => new Entry(issuer.RawData));

        // While an address is failing, only one handshake waits for the next attempt.
        if (entry.Gate.TryEnter(entry.Failure is null ? timeout : TimeSpan.Zero))
        {
            try
            {
                if (entry.TriedAt is not { } tried || time.GetElapsedTime(tried) >= Interval)
                {
                    entry.Failure = Refresh(entry, address, issuer);
                    entry.TriedAt = time.GetTimestamp();
                }
            }
            finally
            {
                entry.Gate.Exit();
            }
        }

        return (entry.List, entry.Failure);
    }

    /// <summary>
    /// Downloads the known lists again that are in the last quarter of their validity, and returns those that still
    /// are: their authority has published no newer one, or its address fails.
    /// </summary>
    public IEnumerable<(string Address, string Issuer, DateTime Until)> FindOverdue()
    {
        foreach (var ((address, _), entry) in _entries.Where(e => IsOverdue(e.Value.List)))
        {
            using var issuer = X509CertificateLoader.LoadCertificate(entry.Issuer);
            if (Get(address, issuer).List is { } list && IsOverdue(list))
            {
                yield return (address, list.Issuer, list.ExpiresAt!.Value);
            }
        }
    }

    private bool IsOverdue(RevocationList? list) =>
        list?.ExpiresAt is { } end && end - Now.UtcDateTime < (end - list.IssuedAt) / 4;

    private string? Refresh(Entry entry, string address, X509Certificate2 issuer)
    {
        if (!Uri.TryCreate(address, UriKind.Absolute, out var uri) || uri.Scheme is not ("http" or "https"))
        {
            return "only HTTP is supported; append the list to a trust store in PEM format";
        }

        try
        {
            using var http = new HttpClient { Timeout = timeout, MaxResponseContentBufferSize = MaxBytes };
            using var request = new HttpRequestMessage(HttpMethod.Get, uri);
            using var response = http.Send(request);
            using var body = response.EnsureSuccessStatusCode().Content.ReadAsStream();
            var list = RevocationList.Read(LimitedFile.TryRead(body, MaxBytes)!);
            if (!list.IsSignedBy(issuer))
            {
                return "the certificate's authority has not signed the list";
            }

            // HTTP does not prevent the replay of an older list.
            if (entry.List?.IssuedAt > list.IssuedAt)
            {
                return "the list is older than the one that was downloaded before";
            }

            entry.List = list;
            return null;
        }
        catch (HttpRequestException e) when (e.HttpRequestError is HttpRequestError.ConfigurationLimitExceeded)
        {
            return $"the response exceeds the maximum of {MaxBytes} bytes; append the list to the trust store";
        }
        catch (Exception e)
        {
            return e.Message;
        }
    }

    private sealed class Entry(byte[] issuer)
    {
        public byte[] Issuer => issuer;

        public Lock Gate { get; } = new();

        public long? TriedAt { get; set; }

        public RevocationList? List { get; set; }

        public string? Failure { get; set; }
    }
}
