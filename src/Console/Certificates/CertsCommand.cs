using System.CommandLine;
using System.Globalization;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Console.Commands;
using Spectre.Console;

namespace GrainKeeper.Console.Certificates;

/// <summary>The commands that create certificates for TLS. They need no server.</summary>
internal static class CertsCommand
{
    private const int AuthorityDays = 3650;
    private const int Days = 365;
    private const int MaxDays = 36_500;

    /// <summary>Certificates that expire within this number of days should be renewed.</summary>
    private const int SoonDays = 30;

    private const string RevokesServer = "install the new certificates of servers before the new ca.pem: the ensemble "
        + "stops while a majority uses revoked ones";

    private const string MayLackRecords =
        "if a gk before 0.8.0 has replaced a certificate, that one stays valid: revoke a copy with --file";

    private static string? JavaPassword =>
        TlsOptions.Variable(TlsOptions.Password) is { Length: >= JavaKeyStore.MinPasswordLength } text ? text : null;

    internal static Command Make(CommandContext context) => new("certs", "Create a certificate authority and TLS certificates for servers and clients; needs no server")
    {
        Init(context), Server(context), Client(context), Renew(context), Revoke(context), List(context),
    };

    private static Command Init(CommandContext context)
    {
        var (folder, days, output) = (FolderOption(), DaysOption(AuthorityDays), OutputFormat.Make());
        var command = new Command("init", "Create an authority: ca.pem, which servers and clients use to verify each other, and ca.key, which signs certificates and must not be copied to servers") { folder, days, output };
        var (servers, clients) = (NamesOption("--servers", "server"), NamesOption("--clients", "client"));
        command.Add(servers);
        command.Add(clients);
        command.SetAction(parsed =>
        {
            var wanted = ReadNames(parsed.GetValue(servers) ?? [], parsed.GetValue(clients) ?? []);
            var files = new CertificateFolder(parsed.GetValue(folder)!);
            var now = DateTimeOffset.UtcNow;
            using var localCertificateAuthority = LocalCertificateAuthority.Create(new X500DistinguishedName($"CN=GrainKeeper authority {now:yyyy-MM-dd}"), now, parsed.GetValue(days));
            if (wanted.Select(w => files.FileOf(w.Name)).FirstOrDefault(File.Exists) is { } existing)
            {
                throw new UsageException($"{existing} already exists: use --dir to create an authority elsewhere");
            }

            files.WriteAuthority(localCertificateAuthority);
            var rows = wanted
                .Select(w => Issue(files, localCertificateAuthority, w.Name, new($"CN={w.Name}"), w.Hosts, Days, null))
                .Prepend(RowOf(files.AuthorityFile, localCertificateAuthority.Certificate, now));
            Show(context, OutputFormat.IsJson(parsed, output), [.. rows]);
        });
        return command;
    }

    private static Option<string[]> NamesOption(string name, string command) => new(name)
    {
        Description = $"Also run 'gk certs {command}' for each of these names", AllowMultipleArgumentsPerToken = true,
    };

    private static List<(string Name, X509Extension? Hosts)> ReadNames(string[] servers, string[] clients)
    {
        string[] names = [.. servers, .. clients];
        Array.ForEach(names, CertificateFolder.CheckName);
        return names.CountBy(name => name, StringComparer.OrdinalIgnoreCase).FirstOrDefault(n => n.Value > 1).Key
            is { } twice
            ? throw new UsageException($"'{twice}' is named twice: each certificate needs its own name")
            : [.. names.Select((n, i) => (n, i < servers.Length ? SubjectAlternativeNames.ExtensionOf([n]) : null))];
    }

    private static Command Server(CommandContext context)
    {
        var name = new Argument<string>("name") { Description = "The host name or address of the server; also the name of the file" };
        var host = new Option<string[]>("--host") { Description = "An additional host name or address; can be repeated. '*.example' matches all hosts of a domain" };
        return Issuing(
            context, new Command("server", "Create the certificate and key of a server: NAME.pem") { name, host }, (files, parsed) =>
            {
                var own = parsed.GetValue(name)!;
                CertificateFolder.CheckName(own);
                return (own, SubjectAlternativeNames.ExtensionOf([own, .. parsed.GetValue(host) ?? []]));
            });
    }

    private static Command Client(CommandContext context)
    {
        var name = new Argument<string>("name") { Description = "The client's name; ACLs refer to it as x509:CN=NAME" };
        return Issuing(context, new Command("client", "Create the certificate and key of a client: NAME.pem") { name }, (_, parsed) =>
        {
            CertificateFolder.CheckName(parsed.GetValue(name)!);
            return (parsed.GetValue(name)!, null);
        });
    }

    private static Command Issuing(CommandContext context, Command command, Func<CertificateFolder, ParseResult, (string Name, X509Extension? Hosts)> read)
    {
        var (folder, days, output) = (FolderOption(), DaysOption(Days), OutputFormat.Make());
        var java = new Option<bool>("--java") { Description = $"Also create NAME.p12, a key store and trust store for Java programs, with the password from the variable {TlsOptions.Password}" };
        var force = new Option<bool>("--force", "-f") { Description = "Replace an existing certificate and key" };
        foreach (var option in new Option[] { folder, days, java, force, output })
        {
            command.Add(option);
        }

        command.SetAction(parsed =>
        {
            var files = new CertificateFolder(parsed.GetValue(folder)!);
            var (name, hosts) = read(files, parsed);
            if (File.Exists(files.FileOf(name)) && !parsed.GetValue(force))
            {
                throw new UsageException($"{files.FileOf(name)} already exists: 'gk certs renew {name}' renews it for the same names, --force replaces it with the names given here");
            }

            var password = parsed.GetValue(java) ? PasswordFor(files.JavaFileOf(name)) : null;
            using var localCertificateAuthority = files.ReadAuthority();
            var row = Issue(files, localCertificateAuthority, name, new X500DistinguishedName($"CN={name}"), hosts, parsed.GetValue(days), password);
            Show(context, OutputFormat.IsJson(parsed, output), [row]);
        });
        return command;
    }

    private static Command Renew(CommandContext context)
    {
        var names = new Argument<string[]>("name") { Description = $"The certificates to renew. Default: all that expire within {SoonDays} days", Arity = ArgumentArity.ZeroOrMore };
        var (folder, days, output) = (FolderOption(), DaysOption(Days), OutputFormat.Make());
        var command = new Command("renew", "Create new certificates with new keys for the same names. Servers load the replaced files without a restart") { names, folder, days, output };
        command.SetAction(parsed =>
        {
            var files = new CertificateFolder(parsed.GetValue(folder)!);
            var now = DateTimeOffset.UtcNow;
            using var authority = files.ReadAuthority();
            var revoked = new RevocationFile(files.AuthorityFile, authority.Certificate);
            bool IsDue(X509Certificate2 own) => DaysLeft(own, now) < SoonDays && !revoked.Contains(own);
            string[] chosen = parsed.GetValue(names) is { Length: > 0 } given
                ? [.. given.Distinct()]
                : [.. files.Names.Where(n => IsDue(files.Read(n)))];
            Array.ForEach(chosen, CertificateFolder.CheckName);
            var old = chosen.ToDictionary(n => n, files.Read);
            var forJava = Array.FindAll(chosen, n => File.Exists(files.JavaFileOf(n)));
            var skipped = JavaPassword is null ? forJava : [];
            var rows = chosen.Except(skipped).Select(n => Issue(
                files,
                authority,
                n,
                old[n].SubjectName,
                old[n].Extensions.OfType<X509SubjectAlternativeNameExtension>().FirstOrDefault(),
                parsed.GetValue(days),
                forJava.Contains(n) ? JavaPassword : null)).ToArray();
            if (rows is not [] || skipped is [])
            {
                Show(context, OutputFormat.IsJson(parsed, output), rows);
            }

            if (skipped is not [])
            {
                throw new UsageException(
                    $"not renewed: {string.Join(", ", skipped)}. A key store for Java needs a password: set the old or "
                    + $"a new one of {JavaKeyStore.MinPasswordLength} characters or more in {TlsOptions.Password}");
            }
        });
        return command;
    }

    private static Command Revoke(CommandContext context)
    {
        var names = new Argument<string[]>("name")
        {
            Description = "Revoke the present and all replaced certificates of these names",
            Arity = ArgumentArity.ZeroOrMore,
        };
        var replaced = new Option<bool>("--replaced") { Description = "Keep the present certificates valid" };
        var copies = new Option<string[]>("--file")
        {
            Description = "Revoke the certificate in this PEM file, such as one that gk replaced before version 0.8.0",
        };
        var (folder, yes, output) = (FolderOption(), Confirmation.Option(), OutputFormat.Make());
        var command = new Command(
            "revoke", "Add certificates to the revocation list in ca.pem. Servers load that file without a restart")
        {
            names, replaced, copies, folder, yes, output,
        };
        command.SetAction(async (parsed, token) =>
        {
            var (files, now) = (new CertificateFolder(parsed.GetValue(folder)!), DateTimeOffset.UtcNow);
            using var authority = files.ReadAuthority();
            RequireValid(files, authority, now);
            var chosen = (parsed.GetValue(names) ?? [])
                .SelectMany(name => FindRevocable(files, authority, name, parsed.GetValue(replaced)))
                .Concat(parsed.GetValue(copies) ?? [])
                .Select(file => (File: file, Certificate: CertificateFolder.ReadFile(file)))
                .DistinctBy(c => c.Certificate.Thumbprint).ToList();
            if (chosen is [])
            {
                throw new UsageException("name the certificates to revoke: see 'gk certs list'");
            }

            if (chosen.Find(c => !authority.HasIssued(c.Certificate)).File is { } foreign)
            {
                throw new UsageException($"{files.AuthorityFile} has not issued {foreign}: name its issuer with --dir");
            }

            var servers = chosen.Select(c => c.Certificate)
                .Where(c => LocalCertificateAuthority.PurposeOf(c) == CertificatePurpose.Server);
            await context.Terminal.WarnAsync(servers.Any() ? [RevokesServer] : []);
            await context.Terminal.WarnAsync(parsed.GetValue(names) is { Length: > 0 } ? [MayLackRecords] : []);
            var question = $"this permanently revokes {string.Join(", ", chosen.Select(c => c.File))}";
            if (!await Confirmation.AskIfPossibleAsync(context.Terminal, parsed.GetValue(yes), question, token))
            {
                return ExitCode.Failed;
            }

            files.Revoke(authority.Certificate, chosen.Select(c => c.Certificate));
            var rows = chosen.Select(c => RowOf(c.File, c.Certificate, now) with { Revoked = true });
            Show(context, OutputFormat.IsJson(parsed, output), [.. rows]);
            await context.Terminal.Error.WriteLineAsync(
                $"gk: now install {files.AuthorityFile} on all servers, and run 'gk check --strict' "
                + "(docs/use/security.md#revoke)");
            return ExitCode.Ok;
        });
        return command;
    }

    /// <summary>Returns the files with the certificates of a name, except those of an earlier authority.</summary>
    private static List<string> FindRevocable(
        CertificateFolder files, LocalCertificateAuthority authority, string name, bool keepsPresent)
    {
        CertificateFolder.CheckName(name);
        var kept = keepsPresent ? files.Read(name).Thumbprint : null;
        var found = files.AllFilesOf(name)
            .Where(file => CertificateFolder.ReadFile(file) is var c && c.Thumbprint != kept && authority.HasIssued(c))
            .ToList();
        return found is not [] ? found : throw new UsageException(
            $"the authority has no record of a {(keepsPresent ? "replaced " : null)}certificate '{name}': "
            + "check the name and --dir, or pass a copy of the certificate with --file");
    }

    private static Command List(CommandContext context)
    {
        var (folder, output) = (FolderOption(), OutputFormat.Make());
        var command = new Command("list", $"List the certificates with their expiry dates. Exits with 1 if one expires within {SoonDays} days") { folder, output };
        command.SetAction(parsed =>
        {
            var files = new CertificateFolder(parsed.GetValue(folder)!);
            var now = DateTimeOffset.UtcNow;
            using var localCertificateAuthority = files.ReadAuthority();
            var revoked = new RevocationFile(files.AuthorityFile, localCertificateAuthority.Certificate);
            CertificateRow[] rows =
            [
                RowOf(files.AuthorityFile, localCertificateAuthority.Certificate, now),
                .. from name in files.Names
                   let certificate = files.Read(name)
                   select RowOf(files.FileOf(name), certificate, now) with { Revoked = revoked.Contains(certificate) },
            ];
            Show(context, OutputFormat.IsJson(parsed, output), rows);
            var ending = rows.Where(r => r.Days < SoonDays && !r.Revoked).ToArray();
            foreach (var row in ending)
            {
                context.Terminal.Error.WriteLine($"gk: {row.File} {(row.Days < 1 ? "has expired" : "expires soon")}: {(row.For == ForText(CertificatePurpose.Authority) ? "create a new authority" : "renew it with 'gk certs renew'")}");
            }

            return ending.Length > 0 ? ExitCode.Failed : ExitCode.Ok;
        });
        return command;
    }

    private static CertificateRow Issue(CertificateFolder files, LocalCertificateAuthority localCertificateAuthority, string name, X500DistinguishedName subject, X509Extension? hosts, int days, string? password)
    {
        var now = DateTimeOffset.UtcNow;
        RequireValid(files, localCertificateAuthority, now);
        using var certificate = localCertificateAuthority.Issue(subject, hosts, now, days);
        files.Write(name, certificate, password is null ? null : JavaKeyStore.Make(certificate, localCertificateAuthority.Certificate, password));
        return RowOf(files.FileOf(name), certificate, now);
    }

    private static Option<string> FolderOption() => new("--dir") { Description = "The folder of the authority and its certificates", DefaultValueFactory = _ => "certs" };

    private static Option<int> DaysOption(int usual) => new("--days") { Description = $"Validity in days, 1 to {MaxDays}; limited by the validity of the authority", DefaultValueFactory = _ => usual, CustomParser = NumberParser.Between(1, MaxDays) };

    private static string PasswordFor(string file) => JavaPassword ?? throw new UsageException(
        $"{file} needs a password: set {JavaKeyStore.MinPasswordLength} characters or more in the variable "
        + TlsOptions.Password);

    private static void RequireValid(CertificateFolder files, LocalCertificateAuthority authority, DateTimeOffset now)
    {
        if (DaysLeft(authority.Certificate, now) < 1)
        {
            throw new UsageException($"the authority of {files.AuthorityFile} has expired: "
                + "create a new one in its own folder ('gk certs init --dir')");
        }
    }

    private static int DaysLeft(X509Certificate2 certificate, DateTimeOffset now) => (int)Math.Ceiling((certificate.NotAfter.ToUniversalTime() - now.UtcDateTime).TotalDays);

    private static string ForText(CertificatePurpose purpose) => purpose switch
    {
        CertificatePurpose.Authority => "authority",
        CertificatePurpose.Server => "server",
        _ => "client",
    };

    private static CertificateRow RowOf(string file, X509Certificate2 certificate, DateTimeOffset now)
    {
        var purpose = LocalCertificateAuthority.PurposeOf(certificate);
        return new CertificateRow(
            file, ForText(purpose), certificate.Subject, purpose == CertificatePurpose.Server ? SubjectAlternativeNames.Of(certificate) : null, certificate.NotAfter.ToUniversalTime(), DaysLeft(certificate, now));
    }

    private static void Show(CommandContext context, bool json, CertificateRow[] rows)
    {
        if (json)
        {
            context.Terminal.Json(rows);
            return;
        }

        var table = new Table().Border(TableBorder.Simple).AddColumns("file", "for", "subject", "hosts", "until", "days");
        foreach (var row in rows)
        {
            table.AddRow(
                TerminalText.Cell(row.File), row.For, TerminalText.Cell(row.Subject),
                TerminalText.Cell(string.Join(' ', row.Hosts ?? [])), row.Date,
                row.Revoked ? "revoked" : row.Days.ToString(CultureInfo.InvariantCulture));
        }

        context.Terminal.Table(table, $"no certificate expires within {SoonDays} days");
    }
}

/// <summary>A certificate in the output.</summary>
/// <param name="File">The file with the certificate and its key; the authority's key has its own file.</param>
/// <param name="For">The certificate's purpose.</param>
/// <param name="Subject">The subject, in the format that ACLs use (<c>x509:</c>).</param>
/// <param name="Hosts">The server's host names and addresses; null for authorities and clients.</param>
/// <param name="Until">The end of its validity.</param>
/// <param name="Days">The number of remaining days, including the last one; 0 or less when the certificate has expired.</param>
internal sealed record CertificateRow(string File, string For, string Subject, IReadOnlyList<string>? Hosts, DateTimeOffset Until, int Days)
{
    public bool Revoked { get; init; }

    internal string Date => Until.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
}
