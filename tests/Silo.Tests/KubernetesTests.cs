using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Configuration;
using k8s;
using k8s.Models;

namespace GrainKeeper.Silo.Tests;

/// <summary>
/// Tests packaging/kubernetes: all fields of the objects must be known to Kubernetes, and a server must accept the settings of the pods.
/// </summary>
public sealed class KubernetesTests
{
    private static readonly List<object> Objects =
        KubernetesYaml.LoadAllFromString(File.ReadAllText(Path.Combine(Repository.Root, "packaging", "kubernetes", "grainkeeper.yaml")), strict: true);

    private static V1StatefulSet Set => Objects.OfType<V1StatefulSet>().Single();

    [Theory]
    [InlineData("packaging/kubernetes/values.yaml", "defaults.yaml")]
    [InlineData("docs/use/monitoring/alerts.yml", "alerts.yml")]
    public void Chart_has_current_copies(string source, string copy) => Assert.True(
        Repository.Read(source) == Repository.Read($"packaging/kubernetes/files/{copy}"),
        $"Run: cp {source} packaging/kubernetes/files/{copy}");

    [Fact]
    public void Manifest_names_the_image_of_this_version() => Assert.Contains(
        $">{Set.Spec.Template.Spec.Containers[0].Image.Split(':')[1]}-dev<",
        Repository.Read("Directory.Build.targets"),
        StringComparison.Ordinal);

    [Fact]
    public void Kubernetes_pod_settings_load_without_warnings()
    {
        using var files = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=pods");
        File.WriteAllText(files.Below("ca.pem"), authority.Pem);
        File.WriteAllText(files.Below("server.pem"), authority.IssuePem("CN=server"));
        File.WriteAllText(files.Below("secret"), "0123456789abcdef");
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(files.Below("secret"), UnixFileMode.UserRead | UnixFileMode.GroupRead);
        }

        var container = Assert.Single(Set.Spec.Template.Spec.Containers);
        var mount = container.VolumeMounts.Single(m => m.Name == "secret").MountPath;
        var shared = Objects.OfType<V1ConfigMap>().Single().Data.ToDictionary(d => d.Key, d => d.Value.Replace(mount, files.Path, StringComparison.Ordinal));
        using var temporaryConfiguration = new TemporaryConfiguration(string.Empty);
        for (var number = 0; number < Set.Spec.Replicas; number++)
        {
            var own = container.Env.ToDictionary(
                e => e.Name,
                e => e.Value ?? (e.ValueFrom.FieldRef.FieldPath == "status.podIP" ? $"10.0.0.{number}" : $"{number}"));
            var server = temporaryConfiguration.Load(environment: shared.Concat(own).ToDictionary());
            Assert.Empty(server.Warnings);
            Assert.Equal($"localhost:{server.Clients.ClientPort}", own["GK_PLAINTEXT_SERVER"]);
            Assert.All(server.Servers, line => Assert.Null(line.ClientPort));
            Assert.True(server.Replica.Zab.ExplicitFounding);
            Assert.Equal((new ServerId(number), $"{Set.Metadata.Name}-{number}.{Set.Spec.ServiceName}"), (server.Self, server.SelfEntry.Host));
            Assert.Equal((Set.Spec.Replicas, $"10.0.0.{number}"), (server.Servers.Count, server.AdvertisedAddress?.ToString()));
            Assert.Equal(container.VolumeMounts.Single(m => m.Name == "data").MountPath, server.DataDirectory);
            int?[] open = [server.SelfEntry.SiloPort, server.SelfEntry.GatewayPort, server.Clients.ClientPort, server.Clients.SecureClientPort, server.Clients.AdminPort];
            Assert.Equal(open, container.Ports.Select(p => (int?)p.ContainerPort));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Kubernetes_manifest_supports_peer_discovery_and_preserves_quorum_on_updates()
    {
        var services = Objects.OfType<V1Service>().ToDictionary(s => s.Metadata.Name);
        Assert.Equal(("None", true), (services[Set.Spec.ServiceName].Spec.ClusterIP, services[Set.Spec.ServiceName].Spec.PublishNotReadyAddresses));
        Assert.Equal(("Parallel", "RollingUpdate"), (Set.Spec.PodManagementPolicy, Set.Spec.UpdateStrategy.Type));
        Assert.Equal("1", Objects.OfType<V1PodDisruptionBudget>().Single().Spec.MaxUnavailable.Value);
        Assert.All(services.Values.SelectMany(s => s.Spec.Ports), port => Assert.Contains(
            (port.TargetPort.Value, port.Port),
            Set.Spec.Template.Spec.Containers[0].Ports.Select(p => (p.Name, p.ContainerPort))));
        var labels = Set.Spec.Template.Metadata.Labels;
        Assert.All(
            [.. services.Values.Select(s => s.Spec.Selector), Objects.OfType<V1PodDisruptionBudget>().Single().Spec.Selector.MatchLabels, Set.Spec.Selector.MatchLabels],
            selector => Assert.Contains(Assert.Single(selector), labels));
    }
}
