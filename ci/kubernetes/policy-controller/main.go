// Only the NetworkPolicy controller of kube-router, without its routing, proxy and cloud code.
// usage: policy-controller KUBECONFIG NODE
package main

import (
	"log"
	"os"
	"sync"

	"github.com/cloudnativelabs/kube-router/v2/pkg/controllers/netpol"
	"github.com/cloudnativelabs/kube-router/v2/pkg/healthcheck"
	"github.com/cloudnativelabs/kube-router/v2/pkg/options"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	rest, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	must(err)
	client := kubernetes.NewForConfigOrDie(rest)
	settings := options.NewKubeRouterConfig()
	settings.EnableIPv4, settings.HostnameOverride = true, os.Args[2]
	tables, sets, err := netpol.NewIPTablesHandlers(settings)
	must(err)
	all := informers.NewSharedInformerFactory(client, 0)
	pods, spaces := all.Core().V1().Pods().Informer(), all.Core().V1().Namespaces().Informer()
	policies := all.Networking().V1().NetworkPolicies().Informer()
	never := make(chan struct{})
	all.Start(never)
	all.WaitForCacheSync(never)
	c, err := netpol.NewNetworkPolicyController(client, settings, pods, policies, spaces, &sync.Mutex{}, tables, sets)
	must(err)
	pods.AddEventHandler(c.PodEventHandler)
	spaces.AddEventHandler(c.NamespaceEventHandler)
	policies.AddEventHandler(c.NetworkPolicyEventHandler)
	beats := make(chan *healthcheck.ControllerHeartbeat)
	go c.Run(beats, never, &sync.WaitGroup{})
	for range beats {
	}
}
