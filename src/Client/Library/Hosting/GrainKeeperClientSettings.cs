using System.Text.Json;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Client.Connections;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// The settings of a hosted client: the properties of <see cref="GrainKeeperClientOptions"/> in a form that
/// configuration can bind.
/// </summary>
public sealed class GrainKeeperClientSettings
{
    private string[] _unknownKeys = [];

    // Not a property, because the generator of configuration binders would try to bind it.
    private JsonSerializerOptions? _jsonOptions;

    /// <summary>Servers and chroot, <c>host:port,host:port/chroot</c>; see <see cref="ConnectString"/>. Required, unless a server of the ensemble runs in the same host.</summary>
    public string Servers { get; set; } = string.Empty;

    /// <summary>See <see cref="GrainKeeperClientOptions.Tree"/>.</summary>
    public string Tree { get; set; } = Contracts.TreeName.Root;

    /// <summary>See <see cref="GrainKeeperClientOptions.ClusterId"/>.</summary>
    public string ClusterId { get; set; } = "grainkeeper";

    /// <summary>See <see cref="GrainKeeperClientOptions.SessionTimeout"/>.</summary>
    public TimeSpan SessionTimeout { get; set; } = TimeSpan.FromSeconds(10);

    /// <summary>See <see cref="GrainKeeperClientOptions.AttemptTimeout"/>.</summary>
    public TimeSpan AttemptTimeout { get; set; } = TimeSpan.FromSeconds(3);

    /// <summary>See <see cref="GrainKeeperClientOptions.ConnectTimeout"/>.</summary>
    public TimeSpan ConnectTimeout { get; set; } = TimeSpan.FromSeconds(20);

    /// <summary>See <see cref="GrainKeeperClientOptions.QueueTimeout"/>.</summary>
    public TimeSpan QueueTimeout { get; set; } = TimeSpan.FromSeconds(30);

    /// <summary>See <see cref="GrainKeeperClientOptions.Description"/>. Default: the application's name.</summary>
    public string? Description { get; set; }

    /// <summary>See <see cref="GrainKeeperClientOptions.MaxWritesInFlight"/>.</summary>
    public int MaxWritesInFlight { get; set; } = 1_024;

    /// <summary>See <see cref="GrainKeeperClientOptions.DetectRollbacks"/>.</summary>
    public bool DetectRollbacks { get; set; } = true;

    /// <summary>See <see cref="GrainKeeperClientOptions.MaxOutstanding"/>.</summary>
    public int MaxOutstanding { get; set; } = 50_000;

    /// <summary>See <see cref="GrainKeeperClientOptions.MaxQueueDelay"/>.</summary>
    public TimeSpan MaxQueueDelay { get; set; } = TimeSpan.FromDays(1);

    /// <summary>See <see cref="GrainKeeperClientOptions.MaxPendingEvents"/>.</summary>
    public int MaxPendingEvents { get; set; } = 100_000;

    /// <summary>See <see cref="GrainKeeperClientOptions.MaxFrame"/>.</summary>
    public int MaxFrame { get; set; } = GrainKeeperClientOptions.DefaultMaxFrame;

    /// <summary>See <see cref="GrainKeeperClientOptions.ReadConsistency"/>.</summary>
    public ReadConsistency ReadConsistency { get; set; } = ReadConsistency.Sequential;

    /// <summary>See <see cref="GrainKeeperClientOptions.RenewSession"/>. Default true.</summary>
    public bool RenewSession { get; set; } = true;

    /// <summary>See <see cref="GrainKeeperClientOptions.GrowThreadPool"/>.</summary>
    public bool GrowThreadPool { get; set; } = true;

    /// <summary>Whether to use TLS. Each of the following TLS settings except the passwords also enables it.</summary>
    public bool Tls { get; set; }

    /// <summary>See <see cref="ClientTls.ServerName"/>.</summary>
    public string? TlsServerName { get; set; }

    /// <summary>See <see cref="ClientTls.TrustFile"/>.</summary>
    public string? TlsTrustFile { get; set; }

    /// <summary>See <see cref="ClientTls.TrustPassword"/>. A secret.</summary>
    public string? TlsTrustPassword { get; set; }

    /// <summary>See <see cref="ClientTls.CertificateFile"/>.</summary>
    public string? TlsCertificateFile { get; set; }

    /// <summary>See <see cref="ClientTls.CertificatePassword"/>. A secret.</summary>
    public string? TlsCertificatePassword { get; set; }

    /// <summary>The credentials to authenticate with, each <c>scheme:credentials</c>, for example <c>digest:user:password</c>. Secrets: do not store them in files that others can read.</summary>
    public IList<string> Credentials { get; } = [];

    /// <summary>
    /// See <see cref="GrainKeeperClientOptions.DefaultAcl"/>: <c>inherit</c>, or entries as for <c>gk setAcl</c>, such
    /// as <c>auth::cdrwa,world:anyone:r</c>.
    /// </summary>
    public string? DefaultAcl { get; set; }

    /// <summary>
    /// Whether the host waits for the first connection when it starts, and fails to start if it cannot connect within
    /// <see cref="ConnectTimeout"/>. If false, the host starts immediately and operations wait for the connection.
    /// Default true. But unless you set it, a web host with the package <c>GrainKeeper.Client.AspNetCore</c> waits at
    /// most for <see cref="AttemptTimeout"/>, and then starts without a connection.
    /// </summary>
    public bool ConnectAtStart
    {
        get => ChosenConnectAtStart ?? true;
        set => ChosenConnectAtStart = value;
    }

    /// <summary>The value that the program has set, if any.</summary>
    internal bool? ChosenConnectAtStart { get; private set; }

    /// <summary>Whether they belong to a web host whose endpoints may join transactions.</summary>
    internal bool IsOfService { get; set; }

    /// <summary>Whether the start of the host fails without a connection.</summary>
    internal bool NeedsConnection => ChosenConnectAtStart ?? !IsOfService;

    /// <summary>Whether a service starts although they name no servers, as in its tests.</summary>
    internal bool LacksServers => Servers.Length == 0 && IsOfService && !NeedsConnection;

    internal string EmptyServersError =>
        $"{KeyOf(nameof(Servers))} is empty: name the servers' gateways, for example host1:3888,host2:3888";

    /// <summary>The configuration section of the settings, which errors include in the names of settings; null for settings from code.</summary>
    internal string? Section { get; set; }

    /// <summary>
    /// Reads the values of a configuration section; settings that it does not contain remain unchanged. Times have a unit, such as <c>30s</c> or <c>500ms</c>, or the form <c>00:00:30</c>. <see cref="Servers"/> and
    /// <see cref="Credentials"/> are a list or a single text. <see cref="GrainKeeperClientHosting.AddGrainKeeperClient(Microsoft.Extensions.Hosting.IHostApplicationBuilder, string, Action{GrainKeeperClientSettings})"/> calls it; call it yourself for
    /// a client with a key.
    /// </summary>
    /// <param name="section">The section.</param>
    /// <exception cref="OptionsValidationException">Values are invalid. The message names the key and the correct form of each.</exception>
    public void Read(IConfiguration section)
    {
        var values = new SettingReader(section);
        Read(values);
        values.ThrowIfInvalid<GrainKeeperClientSettings>();
    }

    /// <summary>Reads the values of a section. The reader collects the errors.</summary>
    internal void Read(SettingReader values)
    {
        Section = values.Path;
        Servers = values.List(nameof(Servers)) is { Count: > 0 } servers ? string.Join(',', servers) : Servers;
        Tree = values.Text(nameof(Tree)) ?? Tree;
        ClusterId = values.Text(nameof(ClusterId)) ?? ClusterId;
        SessionTimeout = values.Time(nameof(SessionTimeout)) ?? SessionTimeout;
        AttemptTimeout = values.Time(nameof(AttemptTimeout)) ?? AttemptTimeout;
        ConnectTimeout = values.Time(nameof(ConnectTimeout)) ?? ConnectTimeout;
        QueueTimeout = values.Time(nameof(QueueTimeout)) ?? QueueTimeout;
        Description = values.IfValid(nameof(Description), (reader, key) => reader.Text(key)) ?? Description;
        MaxWritesInFlight = values.IfValid<int?>(
            nameof(MaxWritesInFlight), (reader, key) => reader.Number(key) is >= 0 and <= 1_024 and var n ? n : null)
            ?? MaxWritesInFlight;
        MaxOutstanding = values.Number(nameof(MaxOutstanding)) ?? MaxOutstanding;
        MaxQueueDelay = values.Time(nameof(MaxQueueDelay)) ?? MaxQueueDelay;
        MaxPendingEvents = values.Number(nameof(MaxPendingEvents)) ?? MaxPendingEvents;
        MaxFrame = values.Number(nameof(MaxFrame)) ?? MaxFrame;
        ReadConsistency = values.Word<ReadConsistency>(nameof(ReadConsistency)) ?? ReadConsistency;
        GrowThreadPool = values.Switch(nameof(GrowThreadPool)) ?? GrowThreadPool;
        RenewSession = values.Switch(nameof(RenewSession)) ?? RenewSession;
        DetectRollbacks = values.Switch(nameof(DetectRollbacks)) ?? DetectRollbacks;
        Tls = values.Switch(nameof(Tls)) ?? Tls;
        TlsServerName = values.Text(nameof(TlsServerName)) ?? TlsServerName;
        TlsTrustFile = values.Text(nameof(TlsTrustFile)) ?? TlsTrustFile;
        TlsTrustPassword = values.Text(nameof(TlsTrustPassword)) ?? TlsTrustPassword;
        TlsCertificateFile = values.Text(nameof(TlsCertificateFile)) ?? TlsCertificateFile;
        TlsCertificatePassword = values.Text(nameof(TlsCertificatePassword)) ?? TlsCertificatePassword;
        ChosenConnectAtStart = values.Switch(nameof(ConnectAtStart)) ?? ChosenConnectAtStart;
        if (string.Equals(Section, GrainKeeperClientHosting.DefaultSection, StringComparison.OrdinalIgnoreCase))
        {
            // The host reads this key, so it is not unknown.
            values.Switch(TransactionSwitch.Name);
        }

        DefaultAcl = values.List(nameof(DefaultAcl)) is { Count: > 0 } acl ? string.Join(',', acl) : DefaultAcl;
        foreach (var credentials in values.List(nameof(Credentials)))
        {
            if (credentials.Contains(",digest:", StringComparison.Ordinal) || credentials.Contains(";digest:", StringComparison.Ordinal))
            {
                values.Refuse(nameof(Credentials), "has several identities in one string: write a list with one scheme:credentials in each value");
            }

            Credentials.Add(credentials);
        }

        // A subsection with servers belongs to another client.
        _unknownKeys = [.. values.Unread.Where(s => !s.GetSection(nameof(Servers)).Exists()).Select(s => s.Path)];
    }

    /// <summary>Sets <see cref="GrainKeeperClientOptions.JsonOptions"/>, which configuration cannot express.</summary>
    public void UseJsonOptions(JsonSerializerOptions? options) => _jsonOptions = options;

    /// <summary>Converts the settings to client options.</summary>
    /// <exception cref="FormatException"><see cref="Servers"/> or credentials have a wrong form.</exception>
    /// <exception cref="ArgumentException">A value is out of range.</exception>
    public GrainKeeperClientOptions ToOptions() => ToOptions(Servers);

    /// <summary>Returns the options of a host's client: see <see cref="LacksServers"/>.</summary>
    internal GrainKeeperClientOptions ToHostedOptions() =>
        ToOptions(LacksServers ? MissingServers.Placeholder : Servers);

    private GrainKeeperClientOptions ToOptions(string servers)
    {
        var options = new GrainKeeperClientOptions
        {
            Servers = servers.Length > 0
                ? Read(nameof(Servers), () => ConnectString.Parse(servers))
                : throw new FormatException(EmptyServersError),
            Tree = Tree,
            ClusterId = ClusterId,
            SessionTimeout = SessionTimeout,
            AttemptTimeout = AttemptTimeout,
            ConnectTimeout = ConnectTimeout,
            QueueTimeout = QueueTimeout,
            Description = Description ?? ProcessName.DefaultDescription,
            MaxWritesInFlight = MaxWritesInFlight,
            DetectRollbacks = DetectRollbacks,
            UnknownKeys = _unknownKeys,
            MaxOutstanding = MaxOutstanding,
            MaxQueueDelay = MaxQueueDelay,
            MaxPendingEvents = MaxPendingEvents,
            MaxFrame = MaxFrame,
            ReadConsistency = ReadConsistency,
            GrowThreadPool = GrowThreadPool,
            JsonOptions = _jsonOptions,
            Credentials = [.. Credentials.Select(c => Read(nameof(Credentials), () => ClientCredentials.Parse(c)))],
            DefaultAcl = DefaultAcl is [_, ..] acl ? Read(nameof(DefaultAcl), () => AclParser.Parse(acl)) : null,
            RenewSession = RenewSession,
            Tls = Tls || (TlsServerName ?? TlsTrustFile ?? TlsCertificateFile) is not null
                ? new ClientTls { ServerName = TlsServerName, TrustFile = TlsTrustFile, TrustPassword = TlsTrustPassword, CertificateFile = TlsCertificateFile, CertificatePassword = TlsCertificatePassword }
                : null,
        };
        options.Validate(Section is null ? "client option " : KeyOf(string.Empty));
        return options;
    }

    private string KeyOf(string name) => Section is null ? name : $"{Section}:{name}";

    private T Read<T>(string name, Func<T> parse)
    {
        try
        {
            return parse();
        }
        catch (FormatException e)
        {
            throw new FormatException($"{KeyOf(name)}: {e.Message}", e);
        }
    }
}

/// <summary>Prevents the host from starting with invalid settings.</summary>
internal sealed class GrainKeeperClientSettingsValidator : IValidateOptions<GrainKeeperClientSettings>
{
    public ValidateOptionsResult Validate(string? name, GrainKeeperClientSettings options)
    {
        try
        {
            options.ToHostedOptions();
            return ValidateOptionsResult.Success;
        }
        catch (Exception e) when (e is FormatException or ArgumentException)
        {
            return ValidateOptionsResult.Fail($"GrainKeeper client{(string.IsNullOrEmpty(name) ? string.Empty : $" '{name}'")}: {e.Message}");
        }
    }
}
