namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Adds the defaults that follow from other keys, so that a configuration admits no more clients than it would in
/// ZooKeeper, and founds no ensemble where ZooKeeper would wait. A key that is set keeps its value.
/// </summary>
/// <param name="settings">The settings of all sources.</param>
/// <param name="origin">Names the defaults in messages.</param>
internal sealed class DependentDefaults(SettingSet settings, string origin)
{
    private static readonly string[] Enforcing =
        ["enforce.auth.enabled", "enforce.auth.schemes", "sessionRequireClientSASLAuth"];

    // Invalid values are reported when the keys are read.
    private readonly ValueReader _values = new(settings, []);

    /// <summary>The value of this server's own line; null without one.</summary>
    public string? OwnLine =>
        _values.Text($"server.{ServerIdReader.Find(_values, _values.Text(ServerKeys.DataDir) ?? string.Empty)?.Value}");

    /// <summary>Whether this server has no client port without TLS.</summary>
    public bool IsPlainPortClosed => ClientKeys.Port.Read(_values) is null or 0 && !HasClientPort(OwnLine);

    /// <summary>Whether only this machine reaches that port.</summary>
    public bool IsPlainPortLocal => !IsPlainPortClosed
        && ClientKeys.IsLoopback(_values.Text("clientPortAddress") ?? OwnLine?.Split(';').ElementAtOrDefault(1));

    /// <summary>Whether other machines reach the gateway port, although they cannot reach the plain port.</summary>
    public bool IsOnlyGatewayRemote => IsPlainPortLocal
        && (EnsembleKeys.ListenOnAll.Read(_values) || (OwnLine is { } own && !ClientKeys.IsLoopback(own)));

    /// <summary>Whether the server has a port with TLS, and the operator has not chosen a plain gateway.</summary>
    public bool MayRequireTls => ClientKeys.SecurePort.Read(_values) > 0
        && !(_values.Has(TlsKeys.GatewayPortUnification) && TlsKeys.GatewayPortUnification.Read(_values));

    /// <summary>Whether the port with TLS admits only certificates, and no key requires authentication.</summary>
    public bool AdmitsOnlyCertificates => NeedsCertificates && !Enforcing.Any(_values.Has);

    private bool NeedsCertificates => _values.Text("ssl.clientAuth")?.ToUpperInvariant() is null or "NEED";

    public static void Add(SettingSet settings)
    {
        // ZooKeeper serves no nodes at its election and admin ports, so here they must not admit more clients.
        var tls = new DependentDefaults(settings, "default with secureClientPort");
        var lines = settings.Where(s => KeyCatalogue.Find(s.NormalizedKey) == EnsembleKeys.Server);
        if (tls is { MayRequireTls: true, IsPlainPortClosed: true } && !lines.Any(line => HasClientPort(line.Value)))
        {
            tls.RequireTlsAtGateway();
            tls.RequireCertificates();
        }
        else if (tls is { MayRequireTls: true, IsOnlyGatewayRemote: true })
        {
            tls.RequireTlsAtGateway();
            tls.HideRemoteReads();
        }

        if (!StorageKeys.CreatesData.IsOn(tls._values))
        {
            new DependentDefaults(settings, $"default with {StorageKeys.CreatesData}=false")
                .Set(StorageKeys.ExplicitFounding, "true");
        }
    }

    public void RequireTlsAtGateway() => Set(TlsKeys.GatewayPortUnification, "false");

    public void RequireCertificates()
    {
        if (AdmitsOnlyCertificates)
        {
            Set(Enforcing[0], "true");
            Set(Enforcing[1], "x509");
        }
        else if (NeedsCertificates
            && !SaslKeys.RequireAuthentication.IsOn(_values) && !SaslKeys.RequireSasl.IsOn(_values))
        {
            HideRemoteReads();
        }
    }

    public void HideRemoteReads()
    {
        if (!AdminKeys.RequiresCertificates(_values))
        {
            Set(AdminKeys.RemoteReads, "false");
        }
    }

    private static bool HasClientPort(string? line) => line?.Contains(';', StringComparison.Ordinal) == true;

    private void Set(string key, string value)
    {
        if (!_values.Has(key))
        {
            settings.Put([new Setting(key, value, origin)], plain: true);
        }
    }
}
