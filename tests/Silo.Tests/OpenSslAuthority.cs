using System.Diagnostics;
using System.Security.Cryptography.X509Certificates;

namespace GrainKeeper.Silo.Tests;

/// <summary>An authority whose certificates and revocation lists are made by openssl.</summary>
internal sealed class OpenSslAuthority
{
    public const string Ecdsa = "ec -pkeyopt ec_paramgen_curve:P-256";

    private readonly string _directory;

    /// <param name="parent">The directory in which it creates its own.</param>
    /// <param name="name">Its common name.</param>
    /// <param name="key">The arguments of <c>-newkey</c>.</param>
    /// <param name="above">The authority that signs its certificate; null for a root.</param>
    public OpenSslAuthority(string parent, string name, string key = Ecdsa, OpenSslAuthority? above = null)
    {
        _directory = Directory.CreateDirectory(Path.Combine(parent, Guid.NewGuid().ToString("N"))).FullName;
        File.WriteAllText(PathOf("index"), string.Empty);
        File.WriteAllText(PathOf("number"), "7E\n");
        File.WriteAllText(PathOf("config"), """
            [req]
            distinguished_name = req
            [ca]
            default_ca = numbered
            [numbered]
            database = index
            crlnumber = number
            [unnumbered]
            database = index
            [delta]
            2.5.29.27 = critical, ASN1:INTEGER:1
            [elsewhere]
            issuingDistributionPoint = critical, @point
            [point]
            fullname = URI:ldap:///elsewhere
            """);
        Run($"req -config config -x509 -days 900 -nodes -newkey {key} -keyout ca.key -out ca.crt -subj /CN={name} "
            + "-addext basicConstraints=critical,CA:true"
            + (above is null ? string.Empty : $" -CA {above.PathOf("ca.crt")} -CAkey {above.PathOf("ca.key")}"));
    }

    public byte[] Pem => File.ReadAllBytes(PathOf("ca.crt"));

    /// <summary>Issues a certificate, and writes NAME.crt and NAME.key.</summary>
    public X509Certificate2 Issue(string name, bool isRevoked = false, string options = "")
    {
        Run($"req -config config -x509 -days 400 -nodes -newkey {Ecdsa} -keyout {name}.key -out {name}.crt "
            + $"-subj /CN={name} -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false{options}");
        if (isRevoked)
        {
            Run($"ca -config config -cert ca.crt -keyfile ca.key -md default -revoke {name}.crt");
        }

        return X509CertificateLoader.LoadCertificateFromFile(PathOf(name + ".crt"));
    }

    /// <summary>Publishes the next revocation list.</summary>
    /// <param name="format">The options of <c>openssl crl</c>.</param>
    /// <param name="options">Further options of <c>openssl ca</c>.</param>
    public byte[] List(string format = "", string options = "")
    {
        Run($"ca -config config -cert ca.crt -keyfile ca.key -md default -gencrl -crldays 200 -out list {options}");
        return Run($"crl -in list {format}");
    }

    public string PathOf(string file) => Path.Combine(_directory, file);

    /// <summary>Runs openssl in the authority's directory, and returns its output.</summary>
    public byte[] Run(string arguments)
    {
        using var process = Process.Start(new ProcessStartInfo("openssl", arguments)
        {
            WorkingDirectory = _directory,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        using var output = new MemoryStream();
        process.StandardOutput.BaseStream.CopyTo(output);
        var errors = process.StandardError.ReadToEnd();
        process.WaitForExit();
        Assert.True(process.ExitCode == 0, $"openssl {arguments}: {errors}");
        return output.ToArray();
    }
}
